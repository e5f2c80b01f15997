import { clientSoftwareVersion, Consumer } from "@platformatic/kafka";

const [groupId, ...words] = process.argv.slice(2);
const bootstrapBrokers = words.pop().split(",");
const pairs = words.map((word) => word.split("="));
const settings = Object.fromEntries(pairs.map(([name, value]) => [name, Number(value) || value]));
const start = { mode: "committed", fallbackMode: "earliest" };

for (;;) {
  const consumer = new Consumer({ clientId: groupId, groupId, bootstrapBrokers, ...settings });
  try {
    for await (const { value } of await consumer.consume({ topics: ["orders"], ...start })) {
      process.stdout.write(`${value}\n`);
    }
  } catch (error) {
    // Version 1 retries a fetch only at the same broker, so its applications must replace the consumer.
    if (!clientSoftwareVersion.startsWith("1.")) throw error;
    process.stderr.write(`${error.message}\n`);
    await consumer.close(true).catch(() => undefined);
  }
}
