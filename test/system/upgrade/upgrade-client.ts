/**
 * A client of a cluster whose servers are upgraded: `upgrade-client.ts MODULE ADDRESSES NAME`. MODULE is the compiled
 * client of a version. Two versions cannot share a process, because both register the scheme `proglog`.
 *
 * It appends, follows the log and runs jobs until it receives "finish". Then it compares its acknowledgements with the
 * log. It sends a message whenever all these parts have advanced, and for each append with an unknown outcome. Any
 * other failed call ends the process with an error. A number as a message sets an additional pause between appends.
 */
import assert from "node:assert/strict";
import http2, { type ClientHttp2Session, type ClientHttp2Stream } from "node:http2";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import type { connect as Connect, ProglogError } from "../../../src/clients/node/index.ts";

/** Appends one record, and returns its offset; undefined if the outcome is unknown. */
type Append = (value: Uint8Array) => Promise<number | undefined>;

/** A pause between appends, so that the clients do not use the whole machine. */
const BREATH_MS = 20;
/** The client says where it waits, before its reader leaves a silent server. */
const LATE_MS = 25_000;

const [module = "", addresses = "", name = ""] = process.argv.slice(2);
/** The newest call of the follower, as HTTP/2 has it. */
let reading: { url: string; session: ClientHttp2Session; stream: ClientHttp2Stream } | undefined;
watchStreams();
const { connect } = (await import(pathToFileURL(module).href)) as { connect: typeof Connect };
const client = connect(addresses);
const over = new AbortController();
const lastValue = `${name} ends`;
/** The acknowledged values by their offsets. */
const acknowledged = new Map<number, string>();
/** The values of the whole log, in its order. */
const followed: string[] = [];
const PARTS = ["a", "b", "p", "follower", "jobs"];
/** The parts that have not advanced since the last message. */
let awaited = new Set(PARTS);
let phase = "writing";
let restMs = 0;
const late = setTimeout(() => void onLate(), LATE_MS).unref();

/** One part that hangs stops the messages, so that the test fails in the step that caused it. */
function advanced(part: string): void {
  awaited.delete(part);
  if (awaited.size > 0) return;
  awaited = new Set(PARTS);
  late.refresh();
  process.send?.("acknowledged");
}

/** Appends groups of records. All must be in the log in this order. */
async function write(writer: string, groupSize: number, append: Append): Promise<void> {
  let last = -1;
  for (let group = 0; !over.signal.aborted; group++) {
    const values = Array.from({ length: groupSize }, (_, at) => `${name} ${writer} ${group}.${at}`);
    const offsets = await Promise.all(values.map((value) => append(Buffer.from(value))));
    for (const [at, offset] of offsets.entries()) {
      if (offset === undefined) continue;
      assert.ok(offset > last, `${writer}: offset ${offset} was assigned after ${last}`);
      last = offset;
      acknowledged.set(offset, values[at] ?? "");
    }
    advanced(writer);
    await sleep(BREATH_MS + restMs);
  }
}

/** A plain append is not repeated if it may be in the log. */
async function plain(value: Uint8Array): Promise<number | undefined> {
  try {
    return (await client.produce({ value })).offset;
  } catch (error) {
    const { notAppended } = error as Partial<ProglogError>;
    if (notAppended !== false) throw error;
    process.send?.("unknown outcome");
    return undefined;
  }
}

async function writeAll(): Promise<void> {
  await using producer = client.producer({ name });
  const idempotent: Append = async (value) => {
    const { ack } = await producer.send({ value });
    return (await ack).offset;
  };
  // Two loops with single calls, because the client can send simultaneous calls together.
  await Promise.all([write("a", 1, plain), write("b", 1, plain), write("p", 4, idempotent)]);
  phase = "sending the last record";
  const end = client.producer();
  const { ack } = await end.send({ value: Buffer.from(lastValue) });
  acknowledged.set((await ack).offset, lastValue);
  phase = "closing the producers, and following";
  await end.close();
}

async function follow(): Promise<void> {
  for await (const record of client.records({ from: "start", follow: true })) {
    assert.equal(record.offset, followed.length, "the stream has each offset once");
    followed.push(record.text());
    advanced("follower");
    if (followed.at(-1) === lastValue) return;
  }
}

/** Each round adds a job that succeeds, one that fails once and a delayed one, and waits until they have finished. */
async function runJobs(): Promise<void> {
  const queue = await client.queue<string>(name.replace(" ", "-"));
  const handled = new Set<string>();
  const backoff = { delayMsMin: BREATH_MS, delayMsMax: BREATH_MS };
  await using _worker = queue.work(
    (job) => {
      if (job.data.startsWith("fails") && job.attempt === 1) throw new Error("it has failed");
      handled.add(job.data);
    },
    { backoff, onError: () => undefined },
  );
  const run = async (id: string, options = {}): Promise<void> => {
    const job = await queue.add(id, { id, ...options });
    assert.equal(job.duplicate, false, id);
    assert.equal((await queue.wait(id, { timeoutMs: 2 * LATE_MS })).state, "finished", id);
    assert.ok(handled.delete(id), `${id} has run`);
    assert.equal((await queue.get(id))?.state, "finished", id);
  };
  for (let round = 0; !over.signal.aborted; round++) {
    const delayed = run(`delayed-${round}`, { delayMs: BREATH_MS });
    await Promise.all([run(`succeeds-${round}`), run(`fails-${round}`), delayed]);
    advanced("jobs");
    await sleep(BREATH_MS + restMs);
  }
  assert.deepEqual(Object.values(await queue.counts()), [0, 0, 0, 0, 0]);
}

async function compare(): Promise<void> {
  for (const [offset, value] of acknowledged) assert.equal(followed[offset], value);
  assert.equal(new Set(followed).size, followed.length, "no record is in the log twice");
  const { lowest, next } = await client.offsets({ consistency: "linearizable" });
  assert.ok(lowest === 0 && next >= followed.length, `the log has offsets ${lowest} to ${next}`);
  const again: string[] = [];
  for await (const record of client.records({ limit: followed.length })) again.push(record.text());
  assert.deepEqual(again, followed);
  assert.equal((await client.read(followed.length - 1)).text(), lastValue);
}

function watchStreams(): void {
  const connectSession = http2.connect;
  http2.connect = ((url: string, options?: http2.ClientSessionOptions) => {
    const session = connectSession(url, options);
    const request = session.request.bind(session);
    session.request = (headers, ...more) => {
      const stream = request(headers, ...more);
      const isRead = JSON.stringify(headers).includes("/ConsumeBatches");
      if (isRead) reading = { url, session, stream };
      return stream;
    };
    return session;
  }) as typeof http2.connect;
}

/** Prints where the client waits. */
async function onLate(): Promise<void> {
  const open = reading?.stream.closed === false ? reading : undefined;
  const metrics = open === undefined ? "" : await metricsOf(open.url);
  const server = /^proglog_build_info.*\bversion="([^"]+)"/m.exec(metrics)?.[1];
  const state = {
    name,
    phase,
    awaited: [...awaited],
    followed: followed.length,
    url: reading?.url,
    server,
    stream: open?.stream.state,
    isPaused: open?.stream.isPaused(),
    session: open?.session.state,
  };
  process.stderr.write(`the client is late: ${JSON.stringify(state)}\n`);
  late.refresh();
}

/** Empty if the server is down, which must not hide the client's state. */
async function metricsOf(url: string): Promise<string> {
  try {
    return await (await fetch(`${url}/metrics`)).text();
  } catch {
    return "";
  }
}

process.on("message", (message) => {
  if (typeof message === "number") restMs = message;
  else over.abort();
});
// Open connections would keep this process alive after its parent was killed.
process.once("disconnect", () => process.exit());

await Promise.all([writeAll(), follow(), runJobs()]);
phase = "comparing";
await compare();
phase = "closing";
await client.close();
clearTimeout(late);
// The test does not wait for the exit: Node can deadlock there on a busy machine (nodejs/node#54918).
process.send?.("finished");
