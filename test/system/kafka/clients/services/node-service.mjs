/** An application with the default settings of kafkajs or of proglog's client. `runbooks.ts` describes its output. */
import { setTimeout as sleep } from "node:timers/promises";

const PAUSE_MS = 20;
const ADMIN_PAUSE_MS = 500;
const [library, servers, topic] = process.argv.slice(2);

const say = (line) => process.stdout.write(`${line.replaceAll("\n", " ")}\n`);

async function withKafkajs() {
  const { Kafka, logLevel } = (await import("kafkajs")).default;
  const kafka = new Kafka({ brokers: servers.split(","), logLevel: logLevel.NOTHING });
  const producer = kafka.producer();
  const admin = kafka.admin();
  const consumer = kafka.consumer({ groupId: topic });
  await Promise.all([producer, admin, consumer].map((each) => each.connect()));
  consumer.on(consumer.events.CRASH, ({ payload }) => {
    if (!payload.restart) throw payload.error;
  });
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => say(`read ${message.value}`) });
  return {
    send: (value) => producer.send({ topic, messages: [{ key: value, value }] }),
    groups: async () => (await admin.listGroups()).groups.map(({ groupId }) => groupId),
  };
}

async function withProglog() {
  const { ClusterClient, connect } = await import("../../../../../dist/client/index.js");
  const whole = connect(servers).topic(topic, { partition: "all" });
  const operator = new ClusterClient(servers);
  // A rejection ends the process.
  void whole.consumer(topic).run((record) => say(`read ${record.text()}`));
  return {
    send: (value) => whole.produce({ key: value, value }),
    groups: async () => (await operator.ask("ListGroups", {})).groups.map(({ name }) => name),
  };
}

async function repeat(pauseMs, work) {
  for (let number = 0; ; number++) {
    await work(String(number)).catch((error) => say(`failed ${error}`));
    await sleep(pauseMs);
  }
}

const { send, groups } = await (library === "kafkajs" ? withKafkajs() : withProglog());
void repeat(PAUSE_MS, (value) => send(value).then(() => say(`acknowledged ${value}`)));
void repeat(ADMIN_PAUSE_MS, async () => (await groups()).includes(topic) && say("listed"));
