import assert from "node:assert/strict";
import { once } from "node:events";
import { constants } from "node:http2";
import { connect } from "node:net";
import type { Socket } from "node:net";
import { PassThrough } from "node:stream";
import { describe, mock, test } from "node:test";
import { compressionAlgorithms } from "@grpc/grpc-js";
import {
  callHeaders,
  END_HEADERS,
  END_STREAM,
  FRAME,
  frame,
  number32,
  PADDED,
  PREFACE,
} from "../../../test/support/http2-frames.ts";
import {
  collect,
  consumeRequest,
  LogServer,
  produceRequest,
} from "../../../test/support/log-server.ts";
import { ServedLog } from "../../../test/support/served-log.ts";
import { silentObserver } from "#base";
import type { Observer } from "#base";
import { Meter } from "../../server/service/memory/meter.ts";
import { GrpcConnection } from "./connection.ts";
import * as limits from "./limits.ts";

const FULL =
  "client connections have exceeded their shared memory limit, and this connection is using the most memory";

/** A server that records the connections it closes, and a raw connection to it. */
interface Attack extends AsyncDisposable {
  readonly server: LogServer;
  readonly socket: Socket;
  readonly cut: readonly string[];
}

interface AttackOptions {
  readonly heldBytesMax?: number;
  readonly callsBytesMax?: number;
  readonly onCut?: () => void;
}

async function attack({ onCut, heldBytesMax, callsBytesMax }: AttackOptions = {}): Promise<Attack> {
  const cut: string[] = [];
  const observer: Observer = {
    ...silentObserver,
    log: (_level, event, fields) => {
      if (event !== "connection.cut") return;
      cut.push(String(fields?.["reason"]));
      onCut?.();
    },
  };
  const server = await LogServer.start(await ServedLog.start(), {
    observer,
    meter: new Meter({ bytesMax: heldBytesMax, callsBytesMax }),
  });
  const socket = connect(server.port, "127.0.0.1");
  socket.on("error", () => undefined);
  socket.resume();
  socket.write(PREFACE);
  socket.write(frame(FRAME.settings, 0, 0, Buffer.alloc(0)));
  const end = (): Promise<void> => server[Symbol.asyncDispose]();
  return { server, socket, cut, [Symbol.asyncDispose]: end };
}

/** Writes the same data repeatedly until the other side closes the connection. */
async function flood(socket: Socket, next: () => Buffer): Promise<void> {
  const closed = new Promise((resolve) => socket.once("close", resolve));
  while (!socket.destroyed) {
    const isTaken = socket.write(next());
    const turn = new Promise(setImmediate);
    await Promise.race([
      isTaken ? turn : new Promise((resolve) => socket.once("drain", resolve)),
      closed,
    ]);
  }
  await closed;
}

/** Requests the log from its beginning this many times at once. */
function askOften(socket: Socket, method: string, count: number): void {
  const headers = callHeaders(`/log.v1.Log/${method}`);
  const frames: Buffer[] = [];
  for (let id = 1; id < 2 * count; id += 2) {
    frames.push(frame(FRAME.headers, END_HEADERS, id, headers));
    frames.push(frame(FRAME.data, END_STREAM, id, Buffer.alloc(5)));
  }
  socket.write(Buffer.concat(frames));
}

describe("the limits of a connection", () => {
  for (const path of ["/log.v1.Log/Produce", "/nothing/Here"]) {
    test(`calls of ${path} that are reset at once, repeatedly`, async () => {
      await using attacking = await attack();
      const { server, socket, cut } = attacking;
      const headers = callHeaders(path);
      let id = -1;
      await flood(socket, () => {
        const frames: Buffer[] = [];
        for (let count = 0; count < 50; count++) {
          id += 2;
          frames.push(frame(FRAME.headers, END_HEADERS, id, headers));
          frames.push(frame(FRAME.reset, 0, id, number32(8)));
        }
        return Buffer.concat(frames);
      });
      assert.deepEqual(cut, ["the client reset too many calls"]);
      await server.client().unary("Produce", produceRequest("still here"));
    });
  }

  test("endless legal frames without content", async () => {
    await using attacking = await attack();
    const { server, socket, cut } = attacking;
    socket.write(frame(FRAME.headers, END_HEADERS, 1, callHeaders("/log.v1.Log/ProduceStream")));
    const empty = frame(FRAME.data, PADDED, 1, Buffer.from([0]));
    const many = Buffer.concat(Array.from({ length: 10_000 }, () => empty));
    await flood(socket, () => many);
    // Node 24 closes the connection itself, and earlier.
    const isOurs = Number.parseInt(process.versions.node, 10) < 24;
    assert.deepEqual(
      cut,
      isOurs ? ["the client sent too many frames that carry no request data"] : [],
    );
    await server.client().unary("Produce", produceRequest("still here"));
  });

  for (const path of ["/grpc.health.v1.Health/Check", "/log.v1.Log/ProduceStream"]) {
    test(`requests to ${path} that never end`, async () => {
      await using attacking = await attack({ heldBytesMax: 2_000_000 });
      const { server, socket, cut } = attacking;
      const client = server.client();
      await client.unary("Produce", produceRequest("x".repeat(500_000)));
      // Each chunk fits into the window, and the message announces more data.
      const part = frame(FRAME.data, 0, 1, Buffer.alloc(16_000));
      let id = -1;
      await flood(socket, () => {
        id += 2;
        const opening = frame(FRAME.headers, END_HEADERS, id, callHeaders(path));
        part.writeUInt32BE(id, 5);
        const message = frame(FRAME.data, 0, id, Buffer.from([0, 0, 0x1f, 0, 0]));
        return Buffer.concat([opening, message, part, part]);
      });
      assert.deepEqual(cut, [FULL]);
      await client.unary("Produce", produceRequest("x".repeat(500_000)));
    });
  }

  test("a compressed message is not decompressed", async () => {
    const log = await ServedLog.start();
    await using server = await LogServer.start(log);
    const gzip = { "grpc.default_compression_algorithm": compressionAlgorithms.gzip };
    await assert.rejects(server.client(gzip).unary("Produce", produceRequest("x".repeat(9_000))), {
      code: "UNKNOWN_METHOD",
      message: /compress the record batch/,
    });
    assert.equal(log.highWatermark, 0);
  });

  for (const method of ["Consume", "ConsumeStream"]) {
    test(`answers of ${method} that the client does not read`, async () => {
      await using attacking = await attack({ heldBytesMax: 8_000_000 });
      const { server, socket, cut } = attacking;
      const client = server.client();
      await client.unary("Produce", produceRequest("x".repeat(1_000_000)));
      const noWindow = Buffer.concat([Buffer.from([0, 4]), number32(0)]);
      socket.write(frame(FRAME.settings, 0, 0, noWindow));
      const closed = new Promise((resolve) => socket.once("close", resolve));
      askOften(socket, method, 100);
      await closed;
      assert.deepEqual(cut, [FULL]);
      // Answers that were read no longer count.
      for (let count = 0; count < 20; count++) await client.unary("Consume", consumeRequest(0));
      const stream = client.serverStream("ConsumeStream", consumeRequest(0, { maxRecords: 20 }));
      for (let count = 1; count < 20; count++) {
        await client.unary("Produce", produceRequest("x".repeat(1_000_000)));
      }
      assert.equal((await collect(stream)).messages.length, 20);
      assert.equal(cut.length, 1);
    });
  }

  test("a client that sends many requests at once and reads the answers gets all of them", async () => {
    await using attacking = await attack({ heldBytesMax: 8_000_000 });
    const { server, cut } = attacking;
    const client = server.client();
    for (let count = 0; count < 2; count++) {
      await client.unary("Produce", produceRequest("x".repeat(1_000_000)));
    }
    const twenty = Array.from({ length: 20 });
    await Promise.all(twenty.map(() => client.unary("Consume", consumeRequest(0))));
    const request = consumeRequest(0, { maxRecords: 2 });
    for (const method of ["ConsumeStream", "ConsumeBatches"] as const) {
      const read = await Promise.all(
        twenty.map(() => collect(client.serverStream(method, request))),
      );
      for (const { error } of read) assert.equal(error, undefined);
    }
    assert.deepEqual(cut, []);
  });

  test("thousands of calls that arrive at once begin over several turns of the event loop", async () => {
    await using attacking = await attack();
    const { server, socket } = attacking;
    const calls = 9_000;
    askOften(socket, "ConsumeStream", calls);
    let most = 0;
    while (server.tails.count < calls) {
      const before = server.tails.count;
      await new Promise(setImmediate);
      most = Math.max(most, server.tails.count - before);
    }
    // The read that reaches the limit is the last of its turn, and has at most 64 KiB.
    const callsPerRead = (64 * 1024 * calls) / socket.bytesWritten;
    assert.ok(most <= limits.connectionCallsPerTurn + callsPerRead, `${most} calls in one turn`);
  });

  test("streams that wait for room end with their connection", async () => {
    await using attacking = await attack({ heldBytesMax: 8_000_000 });
    const { server, socket } = attacking;
    await server.client().unary("Produce", produceRequest("x".repeat(1_000_000)));
    const noWindow = Buffer.concat([Buffer.from([0, 4]), number32(0)]);
    socket.write(frame(FRAME.settings, 0, 0, noWindow));
    askOften(socket, "ConsumeStream", 50);
    while (server.tails.count < 50) await new Promise(setImmediate);
    socket.destroy();
    while (server.tails.count > 0) await new Promise(setImmediate);
  });

  test("idle streams that fill the memory continue; further calls of the connection are refused, and other connections are not affected", async () => {
    await using attacking = await attack({ callsBytesMax: 8_000_000 });
    const { server, socket, cut } = attacking;
    const refused: number[] = [];
    let refusals = 0;
    let rest = Buffer.alloc(0);
    const answered = new Promise<void>((resolve) => {
      socket.once("close", () => resolve());
      socket.on("data", (chunk: Buffer) => {
        rest = Buffer.concat([rest, chunk]);
        while (rest.length >= 9 && rest.length >= 9 + rest.readUIntBE(0, 3)) {
          const [, , , type] = rest;
          if (type === FRAME.reset) {
            refusals += 1;
            refused.push(rest.readUInt32BE(9));
          }
          rest = rest.subarray(9 + rest.readUIntBE(0, 3));
        }
        if (refusals + server.tails.count === 3_000) resolve();
      });
    });
    askOften(socket, "ConsumeStream", 3_000);
    await answered;
    assert.deepEqual([...new Set(refused)], [constants.NGHTTP2_REFUSED_STREAM]);
    // More than the number of resets that a client may cause.
    assert.ok(refusals > 1_000, `${refusals} refusals`);
    const idle = server.tails.count;
    assert.ok(idle > 1_000, `${idle} streams`);
    for (let count = 0; count < 20; count++) {
      const client = server.client();
      await client.unary("GetOffsets", Buffer.alloc(0));
      const stream = client.serverStream("ConsumeStream", consumeRequest(0));
      stream.on("error", () => undefined);
      await client.unary("Consume", consumeRequest(0)).catch(() => undefined);
    }
    assert.equal(server.tails.count, idle + 20);
    assert.deepEqual(cut, []);
  });

  test("a connection is closed only after the HTTP/2 callback has returned, because the heap would be corrupted otherwise", async () => {
    const open: number[] = [];
    const countOpen = (): void => {
      open.push([...server.sockets].filter(({ destroyed }) => !destroyed).length);
    };
    const onCut = (): void => process.nextTick(countOpen);
    await using attacking = await attack({ heldBytesMax: 10_000, onCut });
    const { server, socket } = attacking;
    const closed = new Promise((resolve) => socket.once("close", resolve));
    socket.write(frame(FRAME.headers, END_HEADERS, 1, callHeaders("/log.v1.Log/Produce")));
    const begun = Buffer.concat([Buffer.from([0, 0, 0x1f, 0, 0]), Buffer.alloc(15_000)]);
    socket.write(frame(FRAME.data, 0, 1, begun));
    await closed;
    assert.deepEqual(open, [1]);
  });

  test("a client that sends much data, and one that cancels a few calls, are not disconnected", async () => {
    await using attacking = await attack();
    const { server, socket, cut } = attacking;
    socket.destroy();
    const client = server.client();
    const stream = client.bidirectional("ProduceStream");
    const answers = collect(stream);
    const request = produceRequest("x".repeat(100_000));
    const until = performance.now() + 1_500;
    let sent = 0;
    while (performance.now() < until) {
      sent += 1;
      const isTaken = stream.write(request);
      await (isTaken ? new Promise(setImmediate) : once(stream, "drain"));
    }
    stream.end();
    assert.equal((await answers).messages.length, sent);
    // At the end of the log, so that no data is in transit to the cancelled streams.
    const atEnd = consumeRequest(sent);
    for (let count = 0; count < 100; count++) {
      const cancelled = client.serverStream("ConsumeStream", atEnd);
      cancelled.on("error", () => undefined);
      cancelled.cancel();
    }
    await client.unary("Produce", produceRequest("still here"));
    assert.deepEqual(cut, []);
  });
});

test("a connection is unused after ten seconds without a call, until a call begins or it is dismissed", () => {
  const account = new Meter().open(() => assert.fail("the connection has no cost"));
  const connection = new GrpcConnection(new PassThrough(), undefined, account);
  const check = (count: number): boolean => {
    for (let checks = 0; checks < count; checks++) assert.equal(connection.check(), undefined);
    return connection.isUnused;
  };
  assert.equal(check(limits.unusedChecksMin - 1), false);
  assert.equal(check(1), true);
  const isAwaited = connection.begin(true);
  assert.equal(connection.isUnused, false);
  assert.equal(check(2 * limits.unusedChecksMin), false);
  connection.end(isAwaited, false);
  assert.equal(connection.isUnused, false);
  assert.equal(check(limits.unusedChecksMin), true);
  connection.dismiss();
  assert.equal(connection.isUnused, false);
});

test("a paused connection is not read again while its client does not read", async () => {
  const readStart = mock.fn();
  const handle = { writeQueueSize: 1, readStop: mock.fn(), readStart };
  const socket = Object.assign(new PassThrough(), { _handle: handle });
  const account = new Meter().open(() => undefined);
  const connection = new GrpcConnection(socket, undefined, account);
  for (let count = 0; count < limits.connectionCallsPerTurn; count++) connection.begin(false);
  await new Promise(setImmediate);
  assert.deepEqual([handle.readStop.mock.callCount(), readStart.mock.callCount()], [1, 0]);
  handle.writeQueueSize = 0;
  connection.check();
  assert.equal(readStart.mock.callCount(), 1);
});

test("streams that are reset before grpc-js handles them, and paths that no header may contain, are harmless", async () => {
  await using attacking = await attack();
  const { server, socket } = attacking;
  const closed = new Promise((resolve) => socket.once("close", resolve));
  // grpc-js answers an unknown method at once, with its name. Here the streams are already closed.
  for (let id = 1; id < 200; id += 2) {
    const path = id % 4 === 1 ? "/nothing/Here" : "/nothing/H\u00e4r\u0001";
    const headers = frame(FRAME.headers, END_HEADERS, id, callHeaders(path));
    socket.write(Buffer.concat([headers, frame(FRAME.reset, 0, id, number32(8))]));
  }
  socket.end();
  await closed;
  await server.client().unary("Produce", produceRequest("still here"));
});
