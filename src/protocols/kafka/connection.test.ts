/** What a connection releases when its socket closes. */
import assert from "node:assert/strict";
import { once } from "node:events";
import type { Socket } from "node:net";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { ServerSocket } from "../../../sim/transactions/socket.ts";
import { silentCallObserver, silentObserver } from "#base";
import { Meter } from "#server/service";
import * as baseLimits from "../../base/limits.ts";
import { QuotaServer, RATE } from "../../server/service/clients/testing/fixtures.ts";
import type { KafkaCall } from "./call.ts";
import { KafkaServer } from "./kafka-server.ts";
import * as limits from "./limits.ts";
import { KafkaMemory } from "./request-memory.ts";
import { HANDLERS } from "./requests/index.ts";
import { Timeouts } from "./timeouts.ts";

/** ApiVersions in version 0, without a client id. */
const API_VERSIONS = Buffer.from("0000000a" + "0012" + "0000" + "00000001" + "ffff", "hex");
/** The start of a Produce request of 100 bytes from the client id `a`. */
const PRODUCE_START = Buffer.from("00000064" + "0000" + "0003" + "00000001" + "000161", "hex");

function connect(services: object = {}, memory = new KafkaMemory(new Meter())) {
  const kafka = new KafkaServer({
    memory,
    calls: silentCallObserver,
    observer: silentObserver,
    topics: { servers: () => ({ servers: [{ isLeader: true }] }) },
    coordinator: { onElected: () => undefined },
    ...services,
  } as never);
  const socket = new ServerSocket(1, () => undefined);
  kafka.accept(socket as unknown as Socket);
  const receive = async (bytes: Buffer): Promise<void> => {
    socket.emit("data", Buffer.from(bytes));
    await nextTurn();
  };
  const close = async (): Promise<void> => {
    assert.equal(socket.destroyed, false);
    socket.destroy();
    await once(socket, "close");
  };
  return { memory, receive, close };
}

/** A subscription that counts its listeners. */
function subscription(t: TestContext) {
  const unsubscribe = t.mock.fn();
  const subscribe = t.mock.fn(() => unsubscribe);
  return { subscribe, count: () => subscribe.mock.callCount() - unsubscribe.mock.callCount() };
}

test("a closed connection stops watching the users and the memory, and closes its account", async (t) => {
  const users = subscription(t);
  const crowding = subscription(t);
  const memory = new KafkaMemory(new Meter());
  t.mock.method(memory, "whileCrowded", crowding.subscribe);
  const accounts = t.mock.method(memory.meter, "open").mock;
  const authentication = { certified: () => undefined, onChange: users.subscribe };
  const { close } = connect({ authentication }, memory);
  const state = () => [users.count(), crowding.count(), accounts.calls[0]?.result?.isClosed];
  assert.deepEqual(state(), [1, 1, false]);
  await close();
  assert.deepEqual(state(), [0, 0, true]);
});

test("a closed connection cancels its login timer, even one that was set again", async (t) => {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  t.mock.method(performance, "now", () => 0);
  const timers = t.mock.method(globalThis, "setTimeout").mock;
  const authentication = { certified: () => undefined, onChange: subscription(t).subscribe };
  const { close } = connect({ authentication });
  // The login has all of its time left, as after a SASL step, so each timer that fires sets another.
  t.mock.timers.tick(baseLimits.loginTimeoutMs);
  assert.equal(timers.callCount(), 2);
  await close();
  t.mock.timers.tick(baseLimits.loginTimeoutMs);
  assert.equal(timers.callCount(), 2);
  timers.restore();
});

test("a connection that closes while a quota holds its request is no longer throttled", async () => {
  const server = new QuotaServer();
  server.session("a").produced(2 * RATE);
  const { receive, close } = connect({ clients: server.table });
  await receive(PRODUCE_START);
  server.clock.advance(250);
  await close();
  assert.deepEqual([server.clock.timerCount, server.throttledMsLater()], [0, 250]);
});

test("a closed connection frees the memory of a request that has not arrived completely", async (t) => {
  const { memory, receive, close } = connect();
  const start = Buffer.from(API_VERSIONS);
  start.writeInt32BE(2 * limits.kafkaReadAheadBytes);
  const takes = t.mock.method(memory.requests, "tryTake").mock;
  await receive(start);
  const allocation = takes.calls[0]?.arguments[0] ?? assert.fail();
  assert.ok(allocation.bytes > 0);
  await close();
  assert.equal(allocation.bytes, 0);
});

test("a running request learns that its connection has closed, and the shared timeouts retire", async (t) => {
  const respond = t.mock.fn((_call: KafkaCall) => new Promise<never>(() => undefined));
  t.mock.method(HANDLERS.get(18) ?? assert.fail(), "decode", () => ({ workBytes: 0, respond }));
  const retirements = t.mock.method(Timeouts.prototype, "close").mock;
  const { receive, close } = connect();
  await receive(API_VERSIONS);
  const { connection, ending } = respond.mock.calls[0]?.arguments[0] ?? assert.fail();
  const state = () => [connection.client.isConnected, ending.aborted, retirements.callCount()];
  assert.deepEqual(state(), [true, false, 0]);
  await close();
  assert.deepEqual(state(), [false, true, 1]);
});
