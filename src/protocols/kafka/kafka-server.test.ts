import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { silentCallObserver } from "#base";
import { Meter } from "#server/service";
import { KafkaServer } from "./kafka-server.ts";
import { KafkaMemory } from "./request-memory.ts";

test("requests that exceed the memory are refused by their length, and logged once", async (t) => {
  const meter = new Meter({ bytesMax: 1e6 });
  const reasons: unknown[] = [];
  const log = (_level: string, _event: string, { reason }: { reason: string }): number =>
    reasons.push(reason);
  const kafka = new KafkaServer({
    memory: new KafkaMemory(meter),
    topics: {},
    calls: silentCallObserver,
    observer: { ...silentCallObserver, log },
    coordinator: { onElected: () => undefined },
  } as never);
  const listener = createServer((socket) => kafka.accept(socket)).listen(0, "127.0.0.1");
  t.after(() => listener.close());
  await once(listener, "listening");
  const { port } = listener.address() as AddressInfo;
  for (const length of [2e6, 3e6]) {
    const socket = connect(port, "127.0.0.1").resume();
    const start = Buffer.alloc(4);
    start.writeInt32BE(length);
    socket.write(start);
    await once(socket, "close");
  }
  assert.equal(reasons.length, 1);
  assert.match(String(reasons[0]), /increase the server's memory/);
});
