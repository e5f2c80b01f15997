import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { status as grpcStatus } from "@grpc/grpc-js";
import { LOG_METHODS } from "#api/codecs";
import { throttledMsIn } from "#base";
import { QuotaServer, RATE, READ_BURST } from "../../server/service/clients/testing/fixtures.ts";
import type { GrpcConnections } from "./connections.ts";
import type { Listener, Next, Status } from "./intercepted-call.ts";
import * as limits from "./limits.ts";
import { CallMeter } from "./metered-call.ts";

/** A call with a deadline in a minute, whose client must wait for `debtMs`. Its request has arrived and is held. */
function heldCall(t: TestContext, method: "Produce" | "ProduceStream" | "Consume", debtMs = 1_000) {
  const server = new QuotaServer();
  const client = server.session();
  client.produced(RATE + debtMs);
  client.chargeRead(READ_BURST + debtMs);
  const seen = { requests: 0, heldBytes: 0, statuses: [] as number[], notices: [] as unknown[] };
  const transport = {
    isRead: true,
    listener: undefined as Listener | undefined,
    start: (listener: Listener) => void (transport.listener = listener),
    getDeadline: () => Date.now() + 60_000,
    sendMetadata: () => undefined,
    sendStatus: ({ code }: Status) => void seen.statuses.push(code),
    sendMessage: (notice: Buffer, sent: () => void) => {
      seen.notices.push(throttledMsIn(notice));
      if (transport.isRead) sent();
    },
  };
  const beginning = {
    wantsNotices: true,
    connection: { throttledCalls: new Set() },
    identify: () => client,
    delivered: () => undefined,
    hold: (bytes: number) => void (seen.heldBytes += bytes),
  };
  const meter = new CallMeter(server.table, { beginning } as unknown as GrpcConnections);
  const call = meter.interceptor(LOG_METHODS[method] as never, transport as unknown as Next);
  const onReceiveMessage = (): void => void (seen.requests += 1);
  call.start({ onReceiveMessage, onCancel: t.mock.fn() } as unknown as Listener);
  const receive = (bytes: number) => transport.listener?.onReceiveMessage(Buffer.alloc(bytes));
  receive(10);
  assert.equal(seen.requests, 0);
  const endings = {
    "the client cancels it": () => transport.listener?.onCancel(),
    "the handler ends it": () => call.sendStatus({ code: grpcStatus.OK, details: "" }),
  };
  return { server, clock: server.clock, client, meter, transport, seen, receive, endings, call };
}

test("a request that has got its turn is not rejected at its deadline", (t) => {
  const { server, clock, seen, endings } = heldCall(t, "Produce");
  clock.advance(1_000);
  assert.deepEqual([seen.requests, clock.timerCount], [1, 0]);
  clock.advance(30);
  for (const end of Object.values(endings)) end();
  assert.deepEqual([server.throttledMsLater(), seen.statuses], [1_000, [grpcStatus.OK]]);
  assert.equal(server.table.list()[0]?.total.waitedMs, 30);
});

test("a request that is rejected before its deadline never reaches the handler", (t) => {
  const { clock, seen } = heldCall(t, "Produce", 90_000);
  clock.advance(100_000);
  assert.deepEqual([seen.statuses, seen.requests], [[grpcStatus.RESOURCE_EXHAUSTED], 0]);
});

for (const method of ["Produce", "ProduceStream"] as const) {
  for (const ending of ["the client cancels it", "the handler ends it"] as const) {
    test(`a held ${method} call leaves nothing behind when ${ending}`, (t) => {
      const { server, clock, meter, seen, endings } = heldCall(t, method);
      clock.advance(100);
      endings[ending]();
      seen.statuses.length = 0;
      meter.releaseAll();
      assert.equal(server.throttledMsLater(), 100);
      assert.deepEqual(seen, { requests: 0, heldBytes: 0, statuses: [], notices: [] });
    });
  }
}

test("a read that fails after its turn counts as empty", (t) => {
  const { clock, client, seen, call } = heldCall(t, "Consume");
  clock.advance(1_000);
  call.sendStatus({ code: grpcStatus.OUT_OF_RANGE, details: "" });
  assert.deepEqual([seen.requests, client.lastReadBytes], [1, 0]);
});

test("a shutdown passes a held request on once", (t) => {
  const { clock, meter, seen } = heldCall(t, "Produce");
  meter.releaseAll();
  assert.equal(seen.requests, 1);
  clock.advance(60_000);
  assert.deepEqual([seen.requests, seen.statuses], [1, []]);
});

test("a request that arrives after the end of its stream is not held", (t) => {
  const { seen, receive, endings } = heldCall(t, "ProduceStream");
  endings["the handler ends it"]();
  receive(10);
  assert.equal(seen.heldBytes, 0);
});

test("a stream reports each delay once, and each of its requests needs a turn", (t) => {
  const stepMs = limits.throttleNoticeMs;
  const { clock, seen, receive, endings } = heldCall(t, "ProduceStream", 2 * stepMs + 50);
  assert.equal(seen.heldBytes, 10);
  clock.advance(2 * stepMs + 50);
  assert.deepEqual([seen.requests, seen.heldBytes], [1, 0]);
  receive(20);
  assert.deepEqual([seen.requests, seen.heldBytes], [1, 20]);
  clock.advance(10 * stepMs);
  assert.deepEqual([seen.notices, clock.timerCount], [[stepMs, stepMs, 60], 0]);
  endings["the handler ends it"]();
  assert.equal(seen.heldBytes, 0);
});

test("notices do not pile up for a client that does not read", (t) => {
  const { clock, transport, seen } = heldCall(t, "ProduceStream");
  transport.isRead = false;
  clock.advance(1_000);
  assert.equal(seen.notices.length, 1);
});
