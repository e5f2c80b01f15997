/** The time limit of connection attempts, and what a new attempt must not affect. */
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { createServer as createHttp2Server, type ServerHttp2Stream } from "node:http2";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import { test } from "node:test";
import { Client as GrpcClient, credentials } from "@grpc/grpc-js";
import { LOG_METHODS } from "#api/codecs";
import { connect, registerScheme } from "../index.ts";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import { useSteadyTime } from "../testing/steady-time.ts";
import { CONNECT_TIMEOUT_OPTION } from "./server-connection.ts";

/** More than ten, the number of listeners at which Node warns. */
const ATTEMPTS = 12;

async function listening(server: Server): Promise<number> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}

/** Awaits this number of events. */
async function times(count: number, emitter: EventEmitter, event: string): Promise<void> {
  for (let at = 0; at < count; at++) await once(emitter, event);
}

test("failed attempts leave no listeners behind", async (t) => {
  const warnings: string[] = [];
  const warned = ({ name }: Error): void => void warnings.push(name);
  process.on("warning", warned);
  t.after(() => process.off("warning", warned));
  const listener = createServer((socket: Socket) => socket.destroy());
  const port = await listening(listener);
  t.after(() => listener.close());
  registerScheme();
  const client = new GrpcClient(`proglog://127.0.0.1:${port}`, credentials.createInsecure(), {
    "grpc.use_local_subchannel_pool": 1,
    "grpc.initial_reconnect_backoff_ms": 1,
    "grpc.max_reconnect_backoff_ms": 1,
  });
  t.after(() => client.close());
  const tried = times(ATTEMPTS, listener, "connection");
  client.getChannel().getConnectivityState(true);
  await tried;
  assert.deepEqual(warnings, []);
});

test("a server that does not come back is tried at least once per maximum delay", async (t) => {
  const pausesMs: number[] = [];
  const { setTimeout } = globalThis;
  t.mock.method(globalThis, "setTimeout", (callback: () => void, ms?: number) => {
    if (new Error().stack?.includes("backoff-timeout") !== true) return setTimeout(callback, ms);
    // A delay of grpc-js: fires at once.
    pausesMs.push(ms ?? 0);
    return setTimeout(callback, 0);
  });
  const listener = createServer((socket: Socket) => socket.destroy());
  const port = await listening(listener);
  t.after(() => listener.close());
  await using client = connect(`127.0.0.1:${port}`, {
    retry: { attemptsMax: 1, delayMsMin: 1, delayMsMax: 1 },
  });
  const tried = times(2 * ATTEMPTS, listener, "connection");
  await assert.rejects(client.servers());
  await tried;
  const longestMs = Math.max(...pausesMs);
  assert.ok(longestMs > baseLimits.retryDelayMsMin, "the delays grow");
  // grpc-js adds a jitter of 20 %.
  assert.ok(longestMs <= 1.2 * limits.reconnectDelayMsMax, `${longestMs} ms`);
});

test("a lost connection is reopened, and an attempt to reopen does not affect its running calls", async (t) => {
  useSteadyTime(t);
  const server = createHttp2Server();
  let answer: (() => void) | undefined;
  server.on("stream", (stream: ServerHttp2Stream, { ":path": path }) => {
    stream.on("error", () => undefined);
    stream.respond(
      { ":status": 200, "content-type": "application/grpc" },
      { waitForTrailers: true },
    );
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
    // An empty message: a list without servers.
    const end = (): void => void stream.end(Buffer.alloc(5));
    if (path === LOG_METHODS.GetServers.path) {
      end();
    } else {
      answer = end;
      // Closes the connection with the call, as a server does that shuts down.
      stream.session?.goaway();
    }
  });
  let connections = 0;
  const attempts = new EventEmitter();
  const listener = createServer((socket) => {
    connections += 1;
    if (connections === 1) {
      server.emit("connection", socket);
    } else {
      socket
        .on("error", () => undefined)
        .once("close", () => attempts.emit("left"))
        .resume();
    }
  });
  const port = await listening(listener);
  t.after(() => listener.close());
  registerScheme();
  const client = new GrpcClient(`proglog://127.0.0.1:${port}`, credentials.createInsecure(), {
    "grpc.use_local_subchannel_pool": 1,
    [CONNECT_TIMEOUT_OPTION]: 500,
  });
  t.after(() => client.close());
  const left = once(attempts, "left");
  const { path, requestSerialize, responseDeserialize } = LOG_METHODS.GetOffsets;
  const answered = new Promise<Buffer>((resolve, reject) => {
    client.makeUnaryRequest(
      ...[path, requestSerialize, responseDeserialize, Buffer.alloc(0)],
      (error, bytes) => (bytes === undefined ? reject(error as Error) : resolve(bytes)),
    );
  });
  await Promise.race([left, answered]);
  assert.equal(connections > 1, true);
  answer?.();
  assert.equal((await answered).length, 0);
});
