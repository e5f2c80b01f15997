/** A first program with @platformatic/kafka. `kafka-clients-first.system.ts` describes its steps. */
import { Admin, Consumer, Producer } from "@platformatic/kafka";

const VALUES = ["first", "second", "third"];

const [servers, groupId] = process.argv.slice(2);
const topic = `${groupId}-orders`;
const settings = { clientId: "first", bootstrapBrokers: [servers] };

function report(step, words) {
  process.stdout.write(`${step}: ${words.join(" ")}\n`);
}

/** Resolves with a consumer that is still a member, after it has read all values. */
async function consume(step, fallbackMode) {
  const consumer = new Consumer({ ...settings, groupId });
  const stream = await consumer.consume({ topics: [topic], mode: "committed", fallbackMode });
  const read = [];
  for await (const message of stream) {
    await message.commit();
    if (read.push(String(message.value)) === VALUES.length) break;
  }
  report(step, read);
  return consumer;
}

const admin = new Admin(settings);
report("topics", await admin.listTopics());
await admin.createTopics({ topics: [topic] });
report("topics after create", await admin.listTopics());

const producer = new Producer(settings);
await producer.send({ messages: VALUES.map((value) => ({ topic, value: Buffer.from(value) })) });
await producer.close();

const consumer = await consume("read", "earliest");
const group = (await admin.describeGroups({ groups: [groupId] })).get(groupId);
report("group", [group.state === "STABLE" ? "Stable" : group.state, group.members.size]);
await consumer.close(true);
const [committed] = await admin.listConsumerGroupOffsets({ groups: [groupId] });
report("committed", [committed.topics[0].partitions[0].committedOffset]);

const partitionOffsets = [{ partition: 0, offset: 0n }];
await admin.alterConsumerGroupOffsets({ groupId, topics: [{ name: topic, partitionOffsets }] });
// The client has no subscriptions by pattern.
const again = await consume("read again", "latest");
await again.close(true);

await admin.deleteTopics({ topics: [topic] });
report("topics after delete", await admin.listTopics());
await admin.close();

const upper = `${groupId}-upper`;
const transactional = new Producer({ ...settings, idempotent: true, transactionalId: upper });
const reading = { mode: "earliest", autocommit: false };
const input = new Consumer({ ...settings, groupId: upper, maxWaitTime: 100 });
for await (const message of await input.consume({ topics: ["existing"], ...reading })) {
  const value = String(message.value);
  const transaction = await transactional.beginTransaction();
  await transaction.send({ messages: [{ topic: upper, value: Buffer.from(value.toUpperCase()) }] });
  await transaction.addConsumer(input);
  await transaction.addOffset(message);
  await (value === "second" ? transaction.commit() : transaction.abort());
  if (value === VALUES.at(-1)) break;
}
await input.close(true);
await transactional.close();
const output = new Consumer({ ...settings, groupId: `${upper}-reader`, maxWaitTime: 100 });
for await (const message of await output.consume({ topics: [upper], ...reading })) {
  report("read committed", [message.value]);
  break;
}
await output.close(true);
