/**
 * The memory that clients can make a server hold, one kind of load at a time. The server has the
 * memory of the chart's default: it must stay within it, and must always answer a regular client.
 */
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { readFileSync } from "node:fs";
import type { Socket } from "node:net";
import { join } from "node:path";
import { describe, test } from "node:test";
import type { TestContext } from "node:test";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { BOOK_POLICY, credentials, writeServerFiles } from "../../support/credentials.ts";
import { consumeRequest } from "../../support/log-server.ts";
import { makeFolder } from "../../support/program.ts";
import { AgentProcess } from "../support/agent.ts";
import { freePort } from "../support/ports.ts";
import { openLoad, send, sendOften, UnreadCalls } from "./memory-loads.ts";

const MEMORY_MIB = 1_024;
/** The chart's `heapPercent` of its memory limit. */
const HEAP_MIB = Math.floor(0.6 * MEMORY_MIB);

interface Server {
  readonly agent: AgentProcess;
  readonly port: number;
  readonly externalPort: number;
  readonly healthPort: number;
  readonly client: Client;
  /** Resolves after some more calls of the regular client. */
  readonly others: () => Promise<void>;
}

/** Repeatedly appends and reads a record. Each call must succeed at the first attempt. */
class WellBehaved {
  readonly #client: Client;
  readonly #events = new EventEmitter();
  isOver = false;
  calls = 0;
  slowestMs = 0;

  constructor(client: Client) {
    this.#client = client;
  }

  async run(): Promise<void> {
    try {
      while (!this.isOver) {
        const startedMs = performance.now();
        const { offset } = await this.#client.produce({ value: Buffer.from("as ever") });
        await this.#client.read(offset);
        this.calls += 1;
        this.slowestMs = Math.max(this.slowestMs, performance.now() - startedMs);
        this.#events.emit("call");
      }
    } finally {
      this.isOver = true;
      this.#events.emit("call");
    }
  }

  readonly more = async (): Promise<void> => {
    const until = this.calls + CALLS_BESIDE;
    while (this.calls < until && !this.isOver) await once(this.#events, "call");
  };
}

interface Load {
  readonly name: string;
  readonly begin: (server: Server) => Promise<readonly Socket[]>;
}

const CONSUME = "/log.v1.Log/Consume";
const CONSUME_STREAM = "/log.v1.Log/ConsumeStream";
const WATCH = "/grpc.health.v1.Health/Watch";
/** After this number of calls of another client, the server has produced its next answer. */
const CALLS_BESIDE = 20;
/** How often a load waits for those calls before it gives up on an event. */
const ROUNDS_MAX = 10_000;

/** The size of the records that the loads request. */
const SMALL_BYTES = 16_000;
const LARGE_BYTES = 1_000_000;
const SMALL_OFFSET = 0;
const LARGE_OFFSET = 1;

function many<T>(count: number, make: (index: number) => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, (_, index) => make(index)));
}

function ask(path: string, more = ""): string {
  return `GET ${path} HTTP/1.1\r\nHost: localhost\r\n${more}\r\n`;
}

function postOf(body: string): Buffer {
  const head = `POST /v1/records HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n\r\n`;
  return Buffer.from(head + body);
}

/** Resolves when this number of bytes has been received, or the connection is closed. */
async function answered(socket: Socket, bytesMin = 1): Promise<void> {
  let bytes = 0;
  if (socket.destroyed) return;
  await new Promise<void>((resolve) => {
    socket.on("close", () => resolve());
    socket.on("data", (chunk: Buffer) => {
      bytes += chunk.length;
      if (bytes >= bytesMin) resolve();
    });
  });
}

const LOADS: readonly Load[] = [
  {
    name: "watches of health with metadata, from a client without permissions",
    begin: async ({ port, others }) =>
      await many(2, async () => {
        const load = await UnreadCalls.open(port, { as: "nobody" });
        await load.begin(9_900, WATCH, Buffer.alloc(0), others, true);
        return load.socket;
      }),
  },
  {
    name: "POSTs of 1.5 MB with empty headers",
    begin: async ({ port }) => {
      const records = Array<string>(300).fill('{"value":""}');
      const headers = Array(490_000).fill("{}").join();
      const post = postOf(`{"records":[${records.join()},{"value":"","headers":[${headers}]}]}`);
      return await many(40, async () => {
        const socket = await openLoad(port, "http/1.1");
        await send(socket, post);
        await answered(socket);
        return socket;
      });
    },
  },
  {
    name: "HTTP streams that are not read",
    begin: async ({ port }) =>
      await many(300, async () => {
        const socket = await openLoad(port, "http/1.1");
        await send(socket, Buffer.from(ask(`/v1/records?offset=${LARGE_OFFSET}&follow=true`)));
        // A part of the first record: the rest and the following records are then in the server's
        // memory.
        await answered(socket, 100_000);
        socket.pause();
        return socket;
      }),
  },
  {
    name: "pipelined requests with long headers",
    begin: async ({ port }) => {
      const next = Buffer.from(ask("/healthz", `X: ${"x".repeat(15_000)}\r\n`));
      return await many(70, async () => {
        const socket = await openLoad(port, "http/1.1");
        await send(socket, Buffer.from(ask(`/v1/records?min_offset=${2 ** 40}`)));
        await sendOften(socket, 990, () => next);
        return socket;
      });
    },
  },
  {
    name: "short gRPC answers that are not read",
    begin: async ({ port, others }) =>
      await many(4, async () => {
        const load = await UnreadCalls.open(port);
        await load.begin(9_900, CONSUME, consumeRequest(SMALL_OFFSET), others);
        return load.socket;
      }),
  },
  {
    name: "idle streams, more than the limit, together with answers that are not read",
    begin: async ({ port, others }) => {
      // One after the other. Otherwise a busy server is still reading the calls when its first ping
      // expires, whose answer is behind them, and it closes the connections.
      const idle: Socket[] = [];
      for (let count = 0; count < 5; count++) {
        const load = await UnreadCalls.open(port);
        await load.begin(9_900, CONSUME_STREAM, consumeRequest(2 ** 40), others);
        idle.push(load.socket);
      }
      const unread = await many(2, async () => {
        const load = await UnreadCalls.open(port);
        await load.begin(1_500, CONSUME, consumeRequest(LARGE_OFFSET), others);
        return load.socket;
      });
      // The peak comes after the server has closed one of them, when the other takes over its memory.
      for (let round = 0; unread.some(({ destroyed }) => !destroyed); round++) {
        assert.ok(round < ROUNDS_MAX, "the server closes connections that do not read");
        await others();
      }
      assert.ok(
        idle.every(({ destroyed }) => !destroyed),
        "idle streams continue",
      );
      return [...idle, ...unread];
    },
  },
  {
    name: "unread answers to a client port that was used on two ports",
    begin: async ({ port, externalPort, others }) => {
      const localPort = await freePort();
      const load = await UnreadCalls.open(port, { localPort });
      const second = await UnreadCalls.open(externalPort, { localPort });
      await second.begin(1, WATCH, Buffer.alloc(0), others);
      second.socket.destroy();
      await once(second.socket, "close");
      // By then the server has noticed that it is closed.
      await others();
      await load.begin(1_500, CONSUME, consumeRequest(LARGE_OFFSET), others);
      return [load.socket];
    },
  },
];

async function serve(t: TestContext): Promise<Omit<Server, "others"> & AsyncDisposable> {
  const folder = makeFolder(t);
  const made = await credentials();
  const files = writeServerFiles(folder, made, BOOK_POLICY);
  const externalPort = await freePort();
  const healthPort = await freePort();
  const flags = Object.entries(files).flatMap(([name, path]) => [
    `--${name.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`,
    path,
  ]);
  flags.push("--external-port", String(externalPort), "--health-port", String(healthPort));
  flags.push("--advertise-external-addr", `127.0.0.1:${externalPort}`);
  // In a pod, the server reads this limit from its cgroup. Without it, its garbage budgets would fit the whole machine.
  flags.push(`--memory-limit=${MEMORY_MIB}MiB`);
  const env = { NODE_OPTIONS: `--max-old-space-size=${HEAP_MIB}` };
  const agent = new AgentProcess({ dataDir: join(folder, "data"), flags, env });
  const address = await agent.ready;
  const tls = { ca: made.authority.cert, ...made.root };
  const retry = { attemptsMax: 1, delayMsMin: 1, delayMsMax: 1 };
  const client = connect(address, { tls, retry });
  return {
    ...{ agent, port: Number(address.split(":")[1]), externalPort, healthPort, client },
    [Symbol.asyncDispose]: async () => {
      await client.close();
      await agent[Symbol.asyncDispose]();
    },
  };
}

/** The peak memory of the process in MiB, as the kernel measured it. */
function peakMiB({ pid }: AgentProcess): number {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  return Number(/^VmHWM:\s+(\d+) kB$/m.exec(status)?.[1]) / 1_024;
}

describe("memory held for callers", () => {
  for (const { name, begin } of LOADS) {
    test(name, async (t) => {
      await using server = await serve(t);
      const { agent, client } = server;
      await client.produce({ value: Buffer.alloc(SMALL_BYTES) });
      for (let count = 0; count < 4; count++) {
        await client.produce({ value: Buffer.alloc(LARGE_BYTES) });
      }
      const beside = new WellBehaved(client);
      const startedMs = performance.now();
      const running = beside.run();
      const sockets = await agent.explain(async () => {
        const begun = await Promise.race([
          begin({ ...server, others: beside.more }),
          running.then(() => []),
        ]);
        beside.isOver = true;
        await running;
        return begun;
      });
      const peak = peakMiB(agent);
      const closed = sockets.filter(({ destroyed }) => destroyed).length;
      for (const socket of sockets) socket.destroy();
      t.diagnostic(
        `${Math.round(peak)} MiB at most; ${closed} of ${sockets.length} connections closed; ` +
          `${beside.calls} regular calls, the slowest ${Math.round(beside.slowestMs)} ms; ` +
          `${Math.round(performance.now() - startedMs)} ms`,
      );
      assert.ok(peak < MEMORY_MIB, `${Math.round(peak)} MiB`);
    });
  }
});
