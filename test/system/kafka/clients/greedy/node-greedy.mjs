/** Produces or consumes as fast as it can, with default settings. `quotas.prove.ts` describes its output. */
const [library, role, servers, topic, clientId] = process.argv.slice(2);
const value = Buffer.alloc(1_000);
let bytes = 0;

const say = (line) => process.stdout.write(`${line.replaceAll("\n", " ")}\n`);
const count = (record) => void (bytes += record.value.length);
const fail = (error) => say(`error ${error}`);
setInterval(() => say(`bytes ${bytes}`), 100);

async function withKafkajs() {
  const { Kafka, logLevel } = (await import("kafkajs")).default;
  const kafka = new Kafka({ clientId, brokers: servers.split(","), logLevel: logLevel.NOTHING });
  if (role === "produce") {
    const producer = kafka.producer();
    await producer.connect();
    const messages = Array.from({ length: 100 }, () => ({ value }));
    for (;;) await producer.send({ topic, messages }).then(() => messages.forEach(count), fail);
  }
  // With its defaults, a kafkajs consumer pauses for 20 s after its coordinator is killed, also without a quota.
  const retry = { maxRetryTime: 300, retries: 100 };
  const consumer = kafka.consumer({ groupId: clientId, retry, maxWaitTimeInMs: 500 });
  consumer.on(consumer.events.GROUP_JOIN, () => say("assigned"));
  consumer.on(consumer.events.CRASH, ({ payload }) => fail(payload.error));
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => count(message) });
}

async function withProglog() {
  const { connect } = await import("../../../../../dist/client/index.js");
  const whole = connect(servers, { clientId }).topic(topic, { partition: "all" });
  if (role === "produce") {
    const producer = whole.producer();
    for (;;) {
      const { ack } = await producer.send({ value });
      ack.then(() => count({ value }), fail);
    }
  } else if (role === "produce-calls") {
    const loop = async () => {
      for (;;) await whole.produce({ value }).then(() => count({ value }), fail);
    };
    await Promise.all(Array.from({ length: 64 }, loop));
  } else if (role === "consume") {
    // The default is ten records for each commit, which is less than the quota on a slow machine.
    await whole.consumer(clientId, { onError: fail }).run(count, { concurrency: 200 });
  } else {
    for await (const record of whole.records({ follow: true })) count(record);
  }
}

await (library === "kafkajs" ? withKafkajs() : withProglog());
