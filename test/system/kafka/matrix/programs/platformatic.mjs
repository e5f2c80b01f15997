import { clientSoftwareVersion, Consumer, Producer } from "@platformatic/kafka";

const options = { clientId: "copy", bootstrapBrokers: process.argv[2].split(",") };
const start = { mode: "committed", fallbackMode: "earliest" };
const producer = new Producer(options);

for (;;) {
  const consumer = new Consumer({ ...options, groupId: "copy" });
  try {
    for await (const { value } of await consumer.consume({ topics: ["orders"], ...start })) {
      process.stdout.write(`${value}\n`);
      await producer.send({ messages: [{ topic: "copies", value }] });
    }
  } catch (error) {
    // Version 1 retries a fetch only at the same broker, so its applications must replace the consumer.
    if (!clientSoftwareVersion.startsWith("1.")) throw error;
    process.stderr.write(`${error.message}\n`);
    await consumer.close(true).catch(() => undefined);
  }
}
