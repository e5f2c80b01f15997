import { Kafka } from "kafkajs";
import { startTestServer, TestServer } from "proglog/testing";

let server: TestServer;

beforeAll(async () => {
  server = await startTestServer({ topics: ["orders"] });
});
afterAll(() => server.close());

test("stores an order", async () => {
  const kafka = new Kafka({ brokers: [server.kafka] });
  const producer = kafka.producer();
  await producer.connect();
  try {
    await producer.send({ topic: "orders", messages: [{ value: "first" }] });
  } finally {
    await producer.disconnect();
  }
  const record = await server.client().topic("orders").read(0);
  expect(record.text()).toBe("first");
});
