/** A first program with kafkajs. `kafka-clients-first.system.ts` describes its steps. */
import kafkajs from "kafkajs";

const VALUES = ["first", "second", "third"];

const [servers, groupId] = process.argv.slice(2);
const topic = `${groupId}-orders`;
const kafka = new kafkajs.Kafka({ brokers: [servers] });

function report(step, words) {
  process.stdout.write(`${step}: ${words.join(" ")}\n`);
}

/** Resolves with a consumer that is still a member, after it has read all values. */
async function consume(step, subscription) {
  const consumer = kafka.consumer({ groupId });
  await consumer.connect();
  await consumer.subscribe(subscription);
  const read = [];
  await new Promise((resolve, reject) => {
    const eachMessage = async ({ message }) => {
      if (read.push(String(message.value)) === VALUES.length) resolve();
    };
    consumer.run({ eachMessage }).catch(reject);
  });
  report(step, read);
  return consumer;
}

const admin = kafka.admin();
await admin.connect();
report("topics", await admin.listTopics());
await admin.createTopics({ topics: [{ topic }] });
report("topics after create", await admin.listTopics());

const producer = kafka.producer();
await producer.connect();
await producer.send({ topic, messages: VALUES.map((value) => ({ value })) });
await producer.disconnect();

const byName = await consume("read", { topics: [topic], fromBeginning: true });
const { groups } = await admin.describeGroups([groupId]);
report("group", [groups[0].state, groups[0].members.length]);
await byName.disconnect();
const [committed] = await admin.fetchOffsets({ groupId, topics: [topic] });
report("committed", [committed.partitions[0].offset]);

// The first call commits -2 for "earliest", and the second replaces that by the offset.
await admin.resetOffsets({ groupId, topic, earliest: true });
await admin.fetchOffsets({ groupId, topics: [topic], resolveOffsets: true });
const byPattern = await consume("read again", { topics: [new RegExp(`^${groupId}-ord.*`)] });
await byPattern.disconnect();

await admin.deleteTopics({ topics: [topic] });
report("topics after delete", await admin.listTopics());
await admin.disconnect();
