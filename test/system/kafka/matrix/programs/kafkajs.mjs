import kafkajs from "kafkajs";

const brokers = process.argv[2].split(",");
const kafka = new kafkajs.Kafka({ brokers, logLevel: kafkajs.logLevel.WARN });
const producer = kafka.producer();
const consumer = kafka.consumer({ groupId: "copy" });
await producer.connect();
await consumer.subscribe({ topic: "orders", fromBeginning: true });
await consumer.run({
  async eachMessage({ message: { value } }) {
    process.stdout.write(`${value}\n`);
    await producer.send({ topic: "copies", messages: [{ value }] });
  },
});
