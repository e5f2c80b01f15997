import kafkajs from "kafkajs";

const [groupId, ...words] = process.argv.slice(2);
const brokers = words.pop().split(",");
const pairs = words.map((word) => word.split("="));
const settings = Object.fromEntries(pairs.map(([name, value]) => [name, Number(value) || value]));
const logCreator = () => (entry) => process.stderr.write(`${entry.log.message}\n`);
// The client and the consumer each ignore the settings of the other.
const kafka = new kafkajs.Kafka({ brokers, clientId: groupId, logCreator, ...settings });
const consumer = kafka.consumer({ groupId, ...settings });
await consumer.subscribe({ topic: "orders", fromBeginning: true });
await consumer.run({
  eachMessage: ({ message: { value } }) => void process.stdout.write(`${value}\n`),
});
