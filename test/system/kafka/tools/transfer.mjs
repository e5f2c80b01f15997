/** Books transfers between accounts with kafkajs. `transfers.ts` describes the program. */
import kafkajs from "kafkajs";

const ABORT_EVERY = 4;
const TRANSFERS_MAX = 10;

const [servers, transactionalId] = process.argv.slice(2);
// The log would go to the standard output.
const kafka = new kafkajs.Kafka({
  brokers: servers.split(","),
  logLevel: kafkajs.logLevel.NOTHING,
});
const createPartitioner = kafkajs.Partitioners.DefaultPartitioner;
const producer = kafka.producer({ transactionalId, maxInFlightRequests: 1, createPartitioner });
await producer.connect();
// kafkajs does not ask for stable offsets. This ends the transaction of the last process before they are read.
await (await producer.transaction()).abort();

function fail(error) {
  process.stderr.write(`${error.stack}\n`);
  process.exit(1);
}

async function book({ topic, partition }, transfers) {
  const transaction = await producer.transaction();
  // Separate requests, so that a kill can come between the two halves of a transfer.
  for (const side of [1, 2]) {
    const messages = transfers.map(({ value }) => {
      const words = String(value).split(" ");
      return { key: words[side], value: `${words[0]} ${side === 1 ? "-" : ""}${words[3]}` };
    });
    await transaction.send({ topic: "entries", messages });
  }
  const partitions = [{ partition, offset: `${Number(transfers.at(-1).offset) + 1}` }];
  await transaction.sendOffsets({ consumerGroupId: "bank", topics: [{ topic, partitions }] });
  return transaction;
}

let count = 1;
/** The last booked offset of each partition. After a failed request, the consumer repeats its batch. */
const booked = new Map();
async function bookAll({ batch, heartbeat }) {
  const last = booked.get(batch.partition) ?? -1;
  const messages = batch.messages.filter(({ offset }) => Number(offset) > last);
  for (let at = 0; at < messages.length; at += TRANSFERS_MAX) {
    const transfers = messages.slice(at, at + TRANSFERS_MAX);
    try {
      if (count++ % ABORT_EVERY === 0) await (await book(batch, transfers)).abort();
      await (await book(batch, transfers)).commit();
    } catch (error) {
      // The commit may have succeeded. The next process finds that out from the offsets.
      fail(error);
    }
    booked.set(batch.partition, Number(transfers.at(-1).offset));
    process.stdout.write("committed\n");
    await heartbeat();
  }
}

const timing = { sessionTimeout: 6_000, heartbeatInterval: 500, maxWaitTimeInMs: 100 };
const consumer = kafka.consumer({ groupId: "bank", ...timing });
consumer.on(consumer.events.CRASH, ({ payload }) => fail(payload.error));
await consumer.connect();
await consumer.subscribe({ topics: ["transfers"], fromBeginning: true });
await consumer.run({ autoCommit: false, eachBatch: bookAll });
