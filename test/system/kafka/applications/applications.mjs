/**
 * One service for each client. It passes the orders in `topic` to `handle`, together with a function that pauses the
 * consumer, and sends the results to "invoices". Each function resolves with the one that stops its service. `load`
 * imports a package from the client's installation.
 */

async function withKafkajsApi(producer, consumer, topic, handle) {
  await Promise.all([producer.connect(), consumer.connect()]);
  await consumer.subscribe({ topics: [topic] });
  const pause = () => consumer.pause([{ topic }]);
  await consumer.run({
    async eachMessage({ message }) {
      for (const value of await handle(String(message.value), pause)) {
        await producer.send({ topic: "invoices", messages: [{ value }] });
      }
    },
  });
  return () => Promise.all([consumer.disconnect(), producer.disconnect()]);
}

export async function kafkajs({ load, brokers, settings, topic, handle }) {
  const { Kafka, logLevel } = await load("kafkajs");
  const kafka = new Kafka({ brokers, logLevel: logLevel.ERROR });
  return withKafkajsApi(
    kafka.producer(),
    kafka.consumer({ groupId: "billing", ...settings }),
    topic,
    handle,
  );
}

export async function confluent({ load, brokers, settings, topic, handle }) {
  const { Kafka, logLevel } = (await load("@confluentinc/kafka-javascript")).default.KafkaJS;
  const kafka = new Kafka({ kafkaJS: { brokers, logLevel: logLevel.ERROR } });
  const consumer = kafka.consumer({ kafkaJS: { groupId: "billing" }, ...settings });
  return withKafkajsApi(kafka.producer(), consumer, topic, handle);
}

export async function platformatic({ load, brokers, settings, topic, handle }) {
  const { Consumer, Producer } = await load("@platformatic/kafka");
  const options = { clientId: "billing", bootstrapBrokers: brokers };
  const producer = new Producer(options);
  const consumer = new Consumer({ ...options, groupId: "billing", ...settings });
  const stream = await consumer.consume({ topics: [topic] });
  // `stream.pause()` has no effect on a loop, which pauses by not reading.
  let paused;
  const pause = () => void (paused = new Promise(() => {}));
  const ended = (async () => {
    for await (const message of stream) {
      for (const value of await handle(String(message.value), pause)) {
        await producer.send({ messages: [{ topic: "invoices", value: Buffer.from(value) }] });
      }
      await message.commit();
      await paused;
    }
  })();
  return async () => {
    await Promise.all([stream.close(), ended]);
    await Promise.all([consumer.close(), producer.close()]);
  };
}

export async function nest({ load, brokers, settings, topic, handle }) {
  await load("reflect-metadata");
  const { Controller, Module } = await load("@nestjs/common");
  const { NestFactory } = await load("@nestjs/core");
  const { ClientKafka, EventPattern, Transport } = await load("@nestjs/microservices");
  const { firstValueFrom } = await load("rxjs");
  const client = new ClientKafka({ client: { brokers } });
  const pause = () => service.unwrap()[1].pause([{ topic }]);
  class Billing {
    async bill(order) {
      for (const value of await handle(order, pause)) {
        await firstValueFrom(client.emit("invoices", value));
      }
    }
  }
  // Without a compiler, decorators are functions that are called.
  Controller()(Billing);
  const { prototype } = Billing;
  EventPattern(topic)(prototype, "bill", Object.getOwnPropertyDescriptor(prototype, "bill"));
  // oxlint-disable-next-line typescript/no-extraneous-class -- NestJS only reads its decorator
  class Service {}
  Module({ controllers: [Billing] })(Service);
  const service = await NestFactory.createMicroservice(Service, {
    transport: Transport.KAFKA,
    logger: ["error", "fatal"],
    options: { client: { brokers }, consumer: { groupId: "billing", ...settings } },
  });
  await Promise.all([service.listen(), client.connect()]);
  return () => Promise.all([service.close(), client.close()]);
}

export async function worker({ load, address, settings, topic, handle }) {
  const client = (await load("proglog")).connect(address);
  const pause = () => client.changeGroup("billing", { paused: true });
  const running = client
    .topic(topic)
    .consumer("billing", settings)
    .run(async (record) => {
      for (const value of await handle(record.text(), pause)) record.produce("invoices", { value });
    });
  return () => Promise.all([client.close(), running]);
}
