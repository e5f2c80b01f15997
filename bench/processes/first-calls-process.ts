import { createConnection } from "node:net";
import { connect } from "../../src/clients/node/index.ts";
import { callsPerSecond } from "../support/latencies.ts";
import { VALUE_BYTES, valueOf } from "../support/values.ts";
import { answerParent } from "./answer-parent.ts";

/** The first appends of a new process, of which V8 has compiled little. */
export interface FirstCalls {
  readonly port: number;
  readonly loops: number;
  readonly warmUp: number;
  readonly count: number;
}

const XADD = Buffer.from(
  `*5\r\n$4\r\nXADD\r\n$1\r\nr\r\n$1\r\n*\r\n$1\r\nv\r\n$${VALUE_BYTES}\r\n`,
);
const LINE_END = Buffer.from("\r\n");

async function rateOf(calls: FirstCalls, call: (n: number) => Promise<unknown>): Promise<number> {
  await callsPerSecond(calls.loops, calls.warmUp, call);
  return callsPerSecond(calls.loops, calls.count, call);
}

async function proglog(argument: unknown): Promise<number> {
  const calls = argument as FirstCalls;
  await using client = connect(`127.0.0.1:${calls.port}`);
  return await rateOf(calls, (n) => client.produce({ value: valueOf(n) }));
}

/** The least that a client can do: it writes each command, and counts the answers. */
async function redis(argument: unknown): Promise<number> {
  const calls = argument as FirstCalls;
  const socket = createConnection({ host: "127.0.0.1", port: calls.port, noDelay: true });
  const waiting: (() => void)[] = [];
  socket.on("data", (bytes: Buffer) => {
    // Each answer is an id, which begins with its length.
    for (let at = bytes.indexOf("$"); at >= 0; at = bytes.indexOf("$", at + 1)) waiting.shift()?.();
  });
  const rate = await rateOf(calls, (n) => {
    socket.write(Buffer.concat([XADD, valueOf(n), LINE_END]));
    return new Promise<void>((resolve) => waiting.push(resolve));
  });
  socket.end();
  return rate;
}

answerParent({ proglog, redis }, () => Promise.resolve());
