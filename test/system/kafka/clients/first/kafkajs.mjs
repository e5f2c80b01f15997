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

/** Passes the first messages of a topic to `work`, and commits no offset. */
async function handle(topic, groupId, count, work) {
  const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 100 });
  await consumer.connect();
  await consumer.subscribe({ topics: [topic], fromBeginning: true });
  let left = count;
  await new Promise((resolve, reject) => {
    const eachMessage = async (payload) => {
      await Promise.resolve(work(payload)).catch(reject);
      if (--left === 0) resolve();
    };
    consumer.run({ autoCommit: false, eachMessage }).catch(reject);
  });
  await consumer.disconnect();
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

const upper = `${groupId}-upper`;
const transactional = kafka.producer({ transactionalId: upper, maxInFlightRequests: 1 });
await transactional.connect();
await handle("existing", upper, VALUES.length, async ({ topic, partition, message }) => {
  const value = String(message.value);
  const transaction = await transactional.transaction();
  await transaction.send({ topic: upper, messages: [{ value: value.toUpperCase() }] });
  const partitions = [{ partition, offset: `${Number(message.offset) + 1}` }];
  await transaction.sendOffsets({ consumerGroupId: upper, topics: [{ topic, partitions }] });
  await (value === "second" ? transaction.commit() : transaction.abort());
});
await transactional.disconnect();
await handle(upper, `${upper}-reader`, 1, ({ message }) => {
  report("read committed", [message.value]);
});
