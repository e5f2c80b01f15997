/** The streams that the Node client keeps open between calls. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect as dial, constants, createServer, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import { promisify } from "node:util";
import { Client as GrpcClient } from "@grpc/grpc-js";
import { fromServiceError, GRPC_STATUS, LOG_METHODS } from "../../src/api/codecs/index.ts";
import { isShutdownError, isTokenEnded, POOLED_HEADER } from "../../src/base/index.ts";
import { Connection } from "../../src/clients/node/connection/connection.ts";
import { Directory } from "../../src/clients/node/connection/directory.ts";
import { PooledStream } from "../../src/clients/node/connection/pooled-stream.ts";
import { ThrottledTime } from "../../src/clients/node/connection/throttling.ts";
import { ServerHealth } from "../../src/clients/node/connection/server-health.ts";
import { type Client, connect, type ConnectOptions } from "../../src/clients/node/index.ts";
import * as limits from "../../src/clients/node/limits.ts";
import { GrpcConnection } from "../../src/protocols/grpc/connection.ts";
import { ClientSession } from "../../src/server/service/clients/client-session.ts";
import { Meter } from "../../src/server/service/index.ts";
import type { ConnectionLimit } from "../../src/server/service/index.ts";
import { startCluster } from "../support/cluster.ts";
import { credentials, writeServerFiles } from "../support/credentials.ts";
import { endingIn, TestIssuer } from "../support/issuer.ts";
import { LogServer } from "../support/log-server.ts";
import { makeFolder } from "../support/program.ts";
import { ServedLog } from "../support/served-log.ts";
import { startServer } from "../support/server.ts";
import { until } from "../support/until.ts";

const RELAXED = { fsync: "relaxed" } as const;
const HOUR_MS = 3_600_000;
const STREAMS = [
  "GetJobStream",
  "ProduceGroups",
  "ScheduleStream",
  "WaitForJobsStream",
  "WorkStream",
];

interface Opened {
  readonly name: string;
  readonly stream: PooledStream;
  readonly status: Promise<{ readonly code: number }>;
  isEnded: boolean;
}

/** Records the pooled streams of all clients. They do not end after a pause, which a busy machine could cause. */
function watchStreams(t: TestContext): Opened[] {
  const opened: Opened[] = [];
  const pooled = Reflect.get(Connection.prototype, "pooled");
  t.mock.method(Connection.prototype, "pooled", function (this: Connection, name: "WorkStream") {
    const stream = pooled.call(this, name);
    const status = new Promise<{ code: number }>((resolve) => stream.call.on("status", resolve));
    const entry = { name, stream, status, isEnded: false };
    void status.then(() => (entry.isEnded = true));
    opened.push(entry);
    return stream;
  });
  const realSetTimeout = setTimeout;
  t.mock.method(globalThis, "setTimeout", (run: () => void, ms: number, ...args: []) => {
    const isIdleTimer = ms === limits.streamIdleMs && /setIdle/.test(new Error().stack ?? "");
    return realSetTimeout(run, isIdleTimer ? HOUR_MS : ms, ...args);
  });
  return opened;
}

function open(t: TestContext, address: string, options: ConnectOptions = {}): Client {
  const client = connect(address, { retry: { attemptsMax: 1 }, ...options });
  t.after(() => client.close());
  return client;
}

/** Repeats the call until it has opened a stream, and returns that. */
async function streamOf(opened: Opened[], call: () => Promise<unknown>): Promise<Opened> {
  const count = opened.length;
  await until(async () => (await call(), opened.length > count));
  return opened[count] as Opened;
}

/** Returns a function that makes each kind of call that has a stream, and the jobs that have run. */
async function loneJobs(client: Client) {
  const queue = await client.queue<number>("jobs");
  await client.createTopic("events");
  const handled: number[] = [];
  const errors: unknown[] = [];
  const onError = (error: unknown): void => void errors.push(error);
  const worker = queue.work(({ data }) => void handled.push(data), { onError });
  let count = 0;
  const round = async (): Promise<void> => {
    const data = count++;
    const { state, data: found } = await queue.wait(await queue.add(data));
    assert.deepEqual([state, found], ["finished", data]);
    assert.equal((await client.topic("events").produce({ value: "now" })).offset, data);
    await client.topic("events").produce({ value: "later" }, { delayMs: HOUR_MS });
    assert.deepEqual([handled.length, errors], [count, []]);
  };
  return { queue, worker, round };
}

test("a lone job needs no unary call, even after a pause", async (t) => {
  const opened = watchStreams(t);
  const client = open(t, (await startServer(t, RELAXED)).rpcAddress);
  const { round } = await loneJobs(client);
  await round();
  await round();
  const unary = t.mock.method(GrpcClient.prototype, "makeUnaryRequest");
  const nowMs = performance.now.bind(performance);
  let pausedMs = 0;
  t.mock.method(performance, "now", () => nowMs() + pausedMs);
  for (let job = 0; job < 3; job++) {
    pausedMs += 2 * limits.streamBurstMs;
    await round();
  }
  assert.deepEqual(
    unary.mock.calls.map((call) => call.arguments[0]),
    [],
  );
  assert.deepEqual([...new Set(opened.map(({ name }) => name))].sort(), STREAMS);
});

test("the server's metrics count and time each request on a stream as a unary call", async (t) => {
  const opened = watchStreams(t);
  const { rpcAddress } = await startServer(t, RELAXED);
  const client = open(t, rpcAddress);
  const queue = await client.queue("jobs");
  const job = await queue.add(0);
  await queue.cancel(job);
  const calls = {
    Produce: () => client.produce({ value: "x" }),
    Schedule: () => queue.add(0),
    GetJob: () => queue.get(job),
  };
  const metrics = async () => (await fetch(`http://${rpcAddress}/metrics`)).text();
  const countsOf = async (method: string, code = "OK"): Promise<number[]> => {
    const text = await metrics();
    return [
      `calls_total.*"${method}",code="${code}"`,
      `call_duration_seconds_count.*"${method}"`,
      `messages_received_total.*"${method}"`,
    ].map((series) => Number(new RegExp(`^proglog_${series}} (.*)`, "m").exec(text)?.[1] ?? 0));
  };
  const unary = t.mock.method(GrpcClient.prototype, "makeUnaryRequest").mock;
  const unaryCount = (method: string): number =>
    unary.calls.filter((call) => call.arguments[0].endsWith(`/${method}`)).length;
  for (const [method, call] of Object.entries(calls)) {
    await call();
    const before = await countsOf(method);
    const unaryBefore = unaryCount(method);
    for (let count = 0; count < 3; count++) await call();
    assert.ok(unaryCount(method) - unaryBefore < 3, `${method} uses a stream`);
    const expected = before.map((count) => count + 3);
    assert.deepEqual(await countsOf(method), expected, method);
  }

  // This error is part of a response, and does not end the stream.
  await client.createTopic("gone");
  const produce = () => client.topic("gone").produce({ value: "x" });
  await produce();
  await open(t, rpcAddress).deleteTopic("gone");
  const unaryBefore = unaryCount("Produce");
  await assert.rejects(produce(), { code: "UNKNOWN_LOG" });
  const [failed = 0] = await countsOf("Produce", "NOT_FOUND");
  assert.ok(failed > unaryCount("Produce") - unaryBefore);

  // An idle stream is no call, neither while it is open nor when it ends.
  for (const { stream } of opened) stream.end();
  await Promise.all(opened.map(({ status }) => status));
  assert.doesNotMatch(await metrics(), /ProduceGroups|(Schedule|Job)Stream|code="CANCELLED"/);
});

test("a job on a stream counts towards its client's waiting time", async (t) => {
  const opened = watchStreams(t);
  const queue = await open(t, (await startServer(t, RELAXED)).rpcAddress).queue("jobs");
  await streamOf(opened, () => queue.add(0));
  const unary = t.mock.method(GrpcClient.prototype, "makeUnaryRequest").mock;
  const waits = t.mock.method(ClientSession.prototype, "countWait").mock;
  await queue.add(0);
  const paths = unary.calls.map((call) => call.arguments[0]);
  assert.ok(!paths.includes(LOG_METHODS.Schedule.path));
  assert.equal(waits.calls.filter((call) => call.arguments[0] > 0).length, 1);
});

test("changes that are unsafe to retry use no stream", async (t) => {
  const opened = watchStreams(t);
  const client = open(t, (await startServer(t, RELAXED)).rpcAddress);
  const topic = client.topic("events", { create: true });
  const value = "x";
  for (let round = 0; round < 2; round++) {
    await topic.produce({ value }, { delayMs: 1_000 });
    await topic.produce({ value }, { delayMs: HOUR_MS, dedupeId: "a" });
    await topic.cancel("b");
    if (round === 0) await topic.produce({ value }, { delayMs: HOUR_MS });
  }
  assert.deepEqual(opened, []);
});

test("a read quota delays the lookups of jobs on a stream, which the client counts as reads", async (t) => {
  const opened = watchStreams(t);
  const { rpcAddress } = await startServer(t, RELAXED);
  const admin = open(t, rpcAddress);
  const client = open(t, rpcAddress, { clientId: "slow" });
  const queue = await client.queue("jobs");
  const job = await queue.add("x".repeat(10_000));
  await queue.get(job);
  await admin.setQuota({ clientId: "slow", consumerByteRate: 10_000 });
  const notices = t.mock.method(ThrottledTime.prototype, "add").mock;
  const calls = t.mock.method(Connection.prototype, "unary").mock;
  await until(async () => (await queue.get(job), notices.callCount() > 0));
  const { throttled } = calls.calls[0]?.this as Connection;
  assert.equal(opened.at(-1)?.name, "GetJobStream");
  assert.equal(notices.calls[0]?.this, throttled.reads);
});

test("an aborted append cancels its stream, unless another append waits on it", async (t) => {
  const opened = watchStreams(t);
  const log = await ServedLog.start();
  await using server = await LogServer.start(log);
  const client = open(t, `127.0.0.1:${server.port}`);
  const { stream, status } = await streamOf(opened, () => client.produce({ value: "x" }));
  const release = t.mock.method(stream.call, "cancel").mock;
  // The requests get no response.
  const write = t.mock.method(stream.call, "write", () => true).mock;
  const begin = async () => {
    const abort = new AbortController();
    const written = write.callCount();
    const rejected = assert.rejects(client.produce({ value: "x" }, { signal: abort.signal }));
    await until(() => write.callCount() > written);
    return () => (abort.abort(), rejected);
  };
  const aborts = [await begin(), await begin()];
  await aborts[0]?.();
  assert.equal(release.callCount(), 0);
  await aborts[1]?.();
  assert.equal((await status).code, GRPC_STATUS.CANCELLED);
});

describe("an idle stream", () => {
  test("does not keep the process alive, but one with a request does", async (t) => {
    const { rpcAddress } = await startServer(t, RELAXED);
    const url = (path: string): string =>
      JSON.stringify(new URL(`../../src/clients/node/${path}`, import.meta.url).href);
    const program = `
      import { connect } from ${url("index.ts")};
      import { PooledStream } from ${url("connection/pooled-stream.ts")};
      const open = new Set();
      const { setIdle } = PooledStream.prototype;
      PooledStream.prototype.setIdle = function () {
        if (!open.has(this)) this.call.on("status", () => open.delete(this));
        open.add(this);
        setIdle.call(this);
      };
      const client = connect("${rpcAddress}");
      const queue = await client.queue("jobs");
      for (let round = 0; round < 4; round++) {
        const job = await queue.add(round);
        await queue.cancel(job);
        await queue.wait(job);
        await client.produce({ value: "x" });
      }
      process.on("exit", () => console.log(open.size));
    `;
    const args = ["--import", "tsx", "--input-type=module", "-e", program];
    const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 60_000 });
    assert.equal(stdout, "4\n");
  });

  test("does not block a shutdown", async (t) => {
    const opened = watchStreams(t);
    const agent = await startServer(t, RELAXED);
    const { queue, worker, round } = await loneJobs(open(t, agent.rpcAddress));
    await until(
      async () => (await round(), new Set(opened.map(({ name }) => name)).size === STREAMS.length),
    );
    await worker.close();
    const job = await queue.add(0);
    const waiting = assert.rejects(queue.wait(job), { code: "UNAVAILABLE" });
    const remaining = opened.filter(({ name, isEnded }) => !isEnded && name !== "WorkStream");
    assert.ok(remaining.length >= STREAMS.length - 1);
    await agent.close();
    // A server that gives up waiting closes the connection without a status.
    for (const { status } of remaining) assert.ok(isShutdownError(fromServiceError(await status)));
    await waiting;
  });

  test("causes no health checks, and does not stay with a former leader", async (t) => {
    const opened = watchStreams(t);
    const cluster = await startCluster(t, 2, { settings: RELAXED });
    const former = await cluster.untilLed();
    const next = cluster.agents.find((agent) => agent !== former) as typeof former;
    const learn = t.mock.method(Directory.prototype, "learn").mock;
    const queue = await open(t, former.rpcAddress, { retry: {} }).queue("jobs");
    const first = await streamOf(opened, () => queue.add(0));
    assert.equal(first.stream.call.getPeer(), former.rpcAddress);
    // The stream's idle time must not be what ends it.
    t.mock.getter(PooledStream.prototype, "idleMs", () => 0);
    const checks = t.mock.method(ServerHealth.prototype, "responds").mock;
    await cluster.lead(next);
    await until(() => (learn.calls.at(-1)?.this as Directory).leader === next.rpcAddress);
    assert.deepEqual([first.isEnded, checks.callCount()], [false, 0]);
    const sent = t.mock.method(first.stream.call, "write").mock;
    const second = await streamOf(opened, () => queue.add(0));
    assert.deepEqual([sent.callCount(), second.stream.call.getPeer()], [0, next.rpcAddress]);
    assert.equal((await first.status).code, 0);
  });

  test("does not outlive its token", async (t) => {
    const opened = watchStreams(t);
    const made = await credentials();
    const folder = makeFolder(t);
    const issuer = await TestIssuer.start(t);
    const jwtKeysFile = join(folder, "keys.json");
    writeFileSync(jwtKeysFile, issuer.jwks);
    const files = writeServerFiles(folder, made, "p, jwt:shop, *, produce\n");
    const { rpcAddress } = await startServer(t, {
      ...RELAXED,
      ...files,
      ...issuer.settings,
      jwtKeysFile,
    });
    const tls = { ca: made.authority.cert };
    let endsSoon = true;
    const token = () => issuer.sign("shop", endsSoon ? endingIn(1_500) : {});
    const client = open(t, rpcAddress, { tls, token, retry: {} });
    const add = () => client.produce({ value: "x" });

    // The client cannot foresee the end of this token.
    const first = await streamOf(opened, add);
    endsSoon = false;
    assert.ok(isTokenEnded(fromServiceError(await first.status)));
    await add();
  });

  test("does not fail a call when the connection limit closes it", async (t) => {
    const opened = watchStreams(t);
    const connections: Parameters<ConnectionLimit["watch"]>[] = [];
    const connectionLimit: ConnectionLimit = {
      watch: (...connection) => void connections.push(connection),
      admit: () => true,
      identify: () => true,
    };
    const check = t.mock.method(GrpcConnection.prototype, "check").mock;
    const log = await ServedLog.start();
    await using server = await LogServer.start(log, { connectionLimit });
    const client = open(t, `127.0.0.1:${server.port}`);
    const add = () => client.produce({ value: "x" });
    const { status } = await streamOf(opened, add);
    const [socket, evictable] = connections.at(-1) ?? assert.fail();
    const connectionOf = () =>
      check.calls.map((call) => call.this as GrpcConnection).find((each) => each.socket === socket);
    await until(() => connectionOf()?.idleStreams.size === 1);
    await until(() => (connectionOf()?.check(), evictable.isIdle));
    const count = log.highWatermark;
    const closed = once(socket, "close");
    evictable.evict();
    // The client has not seen the end of the stream yet.
    assert.equal((await add()).offset, count);
    assert.equal((await status).code, 0);
    await closed;
  });

  test("yields to other calls at the server's limit, unless its client has not allowed that", async (t) => {
    const opened = watchStreams(t);
    const meter = new Meter({ callsBytesMax: 100_000 });
    await using server = await LogServer.start(await ServedLog.start(), { meter });
    const plain = server
      .client()
      .bidirectional("ProduceGroups")
      .on("error", () => undefined);
    const plainEnded = t.mock.fn();
    plain.on("status", plainEnded).write(Buffer.alloc(0));
    await once(plain, "data");
    const clients: Client[] = [];
    while (!meter.areCallsScarce) {
      assert.ok(clients.length < 20 && opened.every(({ isEnded }) => !isEnded));
      const client = open(t, `127.0.0.1:${server.port}`);
      await streamOf(opened, () => client.produce({ value: "x" }));
      clients.push(client);
    }
    assert.equal((await opened[0]?.status)?.code, 0);
    await until(() => !meter.areCallsScarce);
    for (const client of clients.slice(0, 2)) await client.produce({ value: "x" });
    assert.equal(plainEnded.mock.callCount(), 0);
  });
});

type Cut = (stream: ServerHttp2Stream, trailers: Record<string, string>) => void;

const CUTS: Record<string, Cut> = {
  "a reset without an error": (stream) => stream.destroy(),
  "a reset with INTERNAL_ERROR": (stream) => stream.close(constants.NGHTTP2_INTERNAL_ERROR),
  "the status OK": (stream, trailers) => ((trailers["grpc-status"] = "0"), void stream.end()),
  "the status UNKNOWN": (stream, trailers) => ((trailers["grpc-status"] = "2"), void stream.end()),
};

/** A proxy that calls `cut` instead of passing on a pooled stream's second request, or `deny` instead of its first. */
async function startProxy(address: string, { cut, deny }: { cut?: Cut; deny?: number }) {
  const upstream = dial(`http://${address}`).on("error", () => undefined);
  const affected: string[] = [];
  const proxy = createServer().on("stream", (stream, headers) => {
    stream.on("error", () => undefined);
    const name = headers[":path"]?.split("/").at(-1) ?? "";
    const isPooled = POOLED_HEADER in headers;
    if (deny !== undefined && isPooled) {
      affected.push(name);
      stream.respond({ ":status": deny }, { endStream: true });
      return;
    }
    const call = upstream.request(headers).on("error", () => undefined);
    const trailers = {};
    stream.on("data", (chunk: Buffer) => {
      if (cut === undefined || !isPooled || !stream.headersSent) return void call.write(chunk);
      affected.push(name);
      call.unpipe(stream);
      cut(stream, trailers);
    });
    stream.on("end", () => call.end());
    call.on("trailers", (received: object) => Object.assign(trailers, received));
    call.on("response", (received) => {
      if (stream.closed || stream.destroyed) return;
      const isEnd = "grpc-status" in received;
      stream.respond(received, { endStream: isEnd, waitForTrailers: !isEnd });
      if (!isEnd) call.pipe(stream);
    });
    stream.on("wantTrailers", () => stream.sendTrailers(trailers));
    stream.on("close", () => call.close(constants.NGHTTP2_CANCEL));
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const { port } = proxy.address() as AddressInfo;
  const client = connect(`ipv4:127.0.0.1:${port}`, { retry: { attemptsMax: 1, delayMsMin: 1 } });
  const close = async (): Promise<void> => {
    await client.close();
    upstream.destroy();
    proxy.close();
  };
  return { client, affected, [Symbol.asyncDispose]: close };
}

describe("a client that makes only one attempt sees no error", () => {
  for (const [way, cut] of Object.entries(CUTS)) {
    test(`if a proxy ends an idle stream by ${way}, as a request is on its way`, async (t) => {
      await using proxy = await startProxy((await startServer(t, RELAXED)).rpcAddress, { cut });
      const { round } = await loneJobs(proxy.client);
      let rounds = 0;
      await until(
        async () => (await round(), rounds++, new Set(proxy.affected).size === STREAMS.length),
      );
      assert.equal((await proxy.client.delayed("events")).count, rounds);
    });
  }

  for (const deny of [403, 404]) {
    test(`if a proxy responds to the streams with ${deny}, and tries each only once`, async (t) => {
      await using proxy = await startProxy((await startServer(t, RELAXED)).rpcAddress, { deny });
      const { round } = await loneJobs(proxy.client);
      for (let job = 0; job < 4; job++) await round();
      assert.deepEqual(proxy.affected.toSorted(), STREAMS);
    });
  }
});
