/**
 * A NestJS service with Kafka transport, and a client that sends it a request and an event. Prints what
 * both got, in JSON. Without a compiler, decorators are functions that are called.
 */
import "reflect-metadata";
import { Controller, Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { ClientKafka, EventPattern, MessagePattern, Transport } from "@nestjs/microservices";
import { firstValueFrom } from "rxjs";

const [, , servers] = process.argv;

let receive = () => undefined;
const received = new Promise((resolve) => {
  receive = resolve;
});

class Orders {
  price({ items }) {
    return { total: items.reduce((sum, { price }) => sum + price, 0) };
  }

  placed(order) {
    receive(order);
  }
}

function decorate(method, decorator) {
  decorator(Orders.prototype, method, Object.getOwnPropertyDescriptor(Orders.prototype, method));
}

Controller()(Orders);
decorate("price", MessagePattern("orders.price"));
decorate("placed", EventPattern("orders.placed"));

// oxlint-disable-next-line typescript/no-extraneous-class -- NestJS only reads its decorator
class Service {}
Module({ controllers: [Orders] })(Service);

const subscribe = { fromBeginning: true };
const service = await NestFactory.createMicroservice(Service, {
  transport: Transport.KAFKA,
  logger: ["error", "fatal"],
  options: { client: { brokers: [servers] }, consumer: { groupId: "orders" }, subscribe },
});
await service.listen();

const client = new ClientKafka({
  client: { brokers: [servers] },
  consumer: { groupId: "shop" },
  subscribe,
});
client.subscribeToResponseOf("orders.price");
await client.connect();

const items = [{ price: 12 }, { price: 30 }];
const replies = [];
for (let n = 0; n < 3; n++) {
  replies.push(await firstValueFrom(client.send("orders.price", { items: items.slice(0, n) })));
}
await firstValueFrom(client.emit("orders.placed", { id: 17, items }));
const event = await received;
await client.close();
await service.close();
process.stdout.write(`${JSON.stringify({ replies, event })}\n`);
