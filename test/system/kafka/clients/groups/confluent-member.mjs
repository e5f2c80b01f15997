/**
 * A member with @confluentinc/kafka-javascript and `group.protocol=consumer`. `kafka-members.ts` describes
 * its lines. The argument is the folder in which the client is installed.
 */
import { once } from "node:events";
import { createRequire } from "node:module";
import { join } from "node:path";
import { createInterface } from "node:readline";

const require = createRequire(join(process.argv[2], "package.json"));
const { ErrorCodes, Kafka, logLevel } = require("@confluentinc/kafka-javascript").KafkaJS;
const input = createInterface({ input: process.stdin });
const leaving = once(input, "close");
const { servers, topic, group } = JSON.parse((await once(input, "line"))[0]);
const report = (event) => process.stdout.write(`${JSON.stringify(event)}\n`);

const kafka = new Kafka({ kafkaJS: { brokers: servers.split(","), logLevel: logLevel.NOTHING } });
const consumer = kafka.consumer({
  kafkaJS: { groupId: group, fromBeginning: true },
  "group.protocol": "consumer",
  rebalance_cb({ code }, changed) {
    const event = code === ErrorCodes.ERR__ASSIGN_PARTITIONS ? "assigned" : "revoked";
    report({ event, partitions: changed.map(({ partition }) => partition) });
  },
});
await consumer.connect();
await consumer.subscribe({ topics: [topic] });
await consumer.run({
  eachMessage({ partition, message: { offset, value } }) {
    report({ event: "processed", records: [[partition, Number(offset), Number(value)]] });
    return Promise.resolve();
  },
});
await leaving;
await consumer.disconnect();
