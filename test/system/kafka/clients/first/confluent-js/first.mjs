/**
 * A first program with @confluentinc/kafka-javascript. `kafka-clients-first.system.ts` describes its
 * steps.
 */
import confluent from "@confluentinc/kafka-javascript";

const VALUES = ["first", "second", "third"];

const { ConsumerGroupStates, Kafka } = confluent.KafkaJS;
const [servers, groupId] = process.argv.slice(2);
const topic = `${groupId}-orders`;
const kafka = new Kafka({ kafkaJS: { brokers: [servers] } });

function report(step, words) {
  process.stdout.write(`${step}: ${words.join(" ")}\n`);
}

/** Resolves with a consumer that is still a member, after it has read all values. */
async function consume(step, subscription, fromBeginning) {
  const consumer = kafka.consumer({ kafkaJS: { groupId, fromBeginning } });
  await consumer.connect();
  await consumer.subscribe({ topics: [subscription] });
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
  const consumer = kafka.consumer({ kafkaJS: { groupId, fromBeginning: true, autoCommit: false } });
  await consumer.connect();
  await consumer.subscribe({ topics: [topic] });
  let left = count;
  await new Promise((resolve, reject) => {
    const eachMessage = async (payload) => {
      await Promise.resolve(work(payload, consumer)).catch(reject);
      if (--left === 0) resolve();
    };
    consumer.run({ eachMessage }).catch(reject);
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

const byName = await consume("read", topic, true);
const [group] = (await admin.describeGroups([groupId])).groups;
const state = group.state === ConsumerGroupStates.STABLE ? "Stable" : group.state;
report("group", [state, group.members.length]);
await byName.disconnect();
const [committed] = await admin.fetchOffsets({ groupId, topics: [topic] });
report("committed", [committed.partitions[0].offset]);

// The admin client cannot change offsets, so a consumer commits them without joining the group.
const [{ partition, low }] = await admin.fetchTopicOffsets(topic);
const resetter = kafka.consumer({ kafkaJS: { groupId } });
await resetter.connect();
await resetter.commitOffsets([{ topic, partition, offset: low }]);
await resetter.disconnect();
const byPattern = await consume("read again", new RegExp(`^${groupId}-ord.*`), false);
await byPattern.disconnect();

await admin.deleteTopics({ topics: [topic] });
report("topics after delete", await admin.listTopics());
await admin.disconnect();

const upper = `${groupId}-upper`;
const transactional = kafka.producer({ kafkaJS: { transactionalId: upper } });
await transactional.connect();
await handle("existing", upper, VALUES.length, async ({ topic, partition, message }, consumer) => {
  const value = String(message.value);
  const transaction = await transactional.transaction();
  await transaction.send({ topic: upper, messages: [{ value: value.toUpperCase() }] });
  const partitions = [{ partition, offset: `${Number(message.offset) + 1}` }];
  await transaction.sendOffsets({ consumer, topics: [{ topic, partitions }] });
  await (value === "second" ? transaction.commit() : transaction.abort());
});
await transactional.disconnect();
await handle(upper, `${upper}-reader`, 1, ({ message }) => {
  report("read committed", [message.value]);
});
