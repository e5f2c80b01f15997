/** The latency of appends beside background work. `bench/README.md` explains the method. */
import { spawnSync } from "node:child_process";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { AgentConfig } from "../../../src/agent/index.ts";
import { only } from "../../support/cluster.ts";
import { paced } from "../../support/pace.ts";
import { mainThreadSeconds, readBytes } from "../../support/processes.ts";
import { ratedAgainst, told } from "../../support/result.ts";
import type { Goal, RowResult } from "../../support/result.ts";
import type { RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { median, percentile } from "../../support/statistics.ts";
import { valueOf } from "../../support/values.ts";

/** To each of the two servers. */
const APPENDS_PER_SECOND = 250;
const WARM_UP = { perSecond: 1_000, seconds: 3 } as const;
const LOOK_MS = 250;
/** A server works if it reads this much between two looks. The appends alone cause a tenth of it. */
const WORKING_BYTES_MIN = 256 * 1024;
/** A pause of the work. A single look without reads can be a stall of the event loop, so its appends count. */
const PAUSE_LOOKS = 2;
/** Ten of them are above the p99. */
const SAMPLES_MIN = 1_000;
const GOAL: Goal = { is: "<=", bound: 1.5 };

export interface Kind {
  /** Ends the names of the results. */
  readonly name: string;
  /** What the work is, and which of its bytes count. */
  readonly note: string;
  /** How often the work is done beside appends, and alone. */
  readonly rounds: { readonly appends: number; readonly alone: number };
  /** Prepares a new server, awaits `round.beforeWork`, and then makes the work due. */
  begin(round: Round): Promise<Work>;
}

export interface Round {
  /** Each call uses the same data directory. The round stops the server at its end. */
  readonly startServer: (settings?: Partial<AgentConfig>) => Promise<AgentServer>;
  readonly beforeWork: (server: AgentServer) => Promise<void>;
  /** Differs in each round. */
  readonly name: string;
  readonly directory: string;
}

export interface Work {
  readonly server: AgentServer;
  /** The size of the work once it has ended. Called only while the server reads nothing, because an answer costs it time. */
  doneBytes(): Promise<number | undefined>;
}

interface Look {
  readonly atMs: number;
  readonly readBytes: number;
  readonly loopSeconds: number;
}

interface Interval {
  readonly from: Look;
  readonly to: Look;
}

/** From the start of the work to its end. */
interface Span {
  readonly ms: number;
  /** The times in which the server worked without a pause. */
  readonly stretches: readonly Interval[];
  readonly bytes: number;
  /** The processor time of the main thread. */
  readonly loopSeconds: number;
}

interface Sample {
  readonly atMs: number;
  readonly tookMs: number;
}

interface Beside {
  readonly span: Span;
  readonly working: readonly number[];
  readonly control: readonly number[];
}

export async function measure(context: RowContext, kind: Kind): Promise<RowResult[]> {
  const inRounds = async <T>(
    part: keyof Kind["rounds"],
    run: (kind: Kind, round: Omit<Round, "beforeWork">) => Promise<T>,
  ): Promise<T[]> => {
    const results: T[] = [];
    for (let n = 0; n < (context.quick ? 1 : kind.rounds[part]); n++) {
      results.push(await inRound(context, `${part}-${n}`, (round) => run(kind, round)));
    }
    return results;
  };
  const loop = loopRow(kind, await inRounds("alone", alone));
  if (context.loopTime) return [loop];
  return [appendsRow(kind, await inRounds("appends", besideAppends), context.quick), loop];
}

/** New servers for each round, because work leaves other work: a round of compaction is followed by merges. */
async function inRound<T>(
  context: RowContext,
  name: string,
  run: (round: Omit<Round, "beforeWork">) => Promise<T>,
): Promise<T> {
  const directory = join(context.directory, name);
  const servers: AgentServer[] = [];
  const startServer: Round["startServer"] = async (settings) => {
    const server = await startWithoutScrub(join(directory, "working"), settings);
    servers.push(server);
    return server;
  };
  try {
    return await run({ startServer, name, directory });
  } finally {
    for (const server of servers) await server[Symbol.asyncDispose]();
    await rm(directory, { recursive: true, force: true });
  }
}

/** The scrub is other background work, and its reads would count as those of the measured one. */
function startWithoutScrub(
  directory: string,
  settings: Partial<AgentConfig> = {},
): Promise<AgentServer> {
  return AgentServer.start(directory, { scrubBytesPerSecond: 0, ...settings });
}

async function alone(kind: Kind, round: Omit<Round, "beforeWork">): Promise<Span> {
  return watch(await kind.begin({ ...round, beforeWork: () => Promise.resolve() }));
}

async function besideAppends(kind: Kind, round: Omit<Round, "beforeWork">): Promise<Beside> {
  await using control = await startWithoutScrub(join(round.directory, "control"));
  const stop = new AbortController();
  let appending = Promise.resolve<Sample[][]>([]);
  const beforeWork = async (server: AgentServer): Promise<void> => {
    // Otherwise what the store has not fsynced is written during the measurement.
    spawnSync("sync");
    await appendInTurn([server, control], WARM_UP.perSecond, WARM_UP.seconds);
    appending = appendInTurn([server, control], APPENDS_PER_SECOND, Infinity, stop.signal);
  };
  const watched = kind.begin({ ...round, beforeWork }).then(watch);
  const span = await watched.finally(() => stop.abort());
  const isBesideWork = ({ atMs }: Sample): boolean =>
    span.stretches.some(({ from, to }) => atMs >= from.atMs && atMs < to.atMs);
  const [working = [], others = []] = (await appending).map((samples) =>
    samples.filter(isBesideWork).map(({ tookMs }) => tookMs),
  );
  return { span, working, control: others };
}

/** Appends to each server at this rate, without waiting for answers. Returns the samples of each. */
async function appendInTurn(
  servers: readonly [AgentServer, AgentServer],
  perSecond: number,
  seconds: number,
  signal?: AbortSignal,
): Promise<Sample[][]> {
  await using first = only(servers[0]);
  await using second = only(servers[1]);
  const samples: [Sample[], Sample[]] = [[], []];
  const calls: Promise<unknown>[] = [];
  const append = (n: number): void => {
    const [client, into] = n % 2 === 0 ? [first, samples[0]] : [second, samples[1]];
    const atMs = performance.now();
    const call = client.produce({ value: valueOf(n) });
    // `Promise.all` reports a failure.
    call.then(() => into.push({ atMs, tookMs: performance.now() - atMs })).catch(() => undefined);
    calls.push(call);
  };
  await paced(2 * perSecond, seconds, append, signal);
  await Promise.all(calls);
  return samples;
}

/**
 * Waits for the end of the work; the row's time limit ends the wait. Every kind reads files or sockets, and the kernel
 * counts that for all threads, so a look costs the server nothing.
 */
async function watch(work: Work): Promise<Span> {
  const { pid } = work.server;
  const look = (): Look => ({
    atMs: performance.now(),
    readBytes: readBytes(pid),
    loopSeconds: mainThreadSeconds(pid),
  });
  const working: Interval[][] = [];
  let idleLooks = PAUSE_LOOKS;
  for (let from = look(); ;) {
    await sleep(LOOK_MS);
    const to = look();
    if (to.readBytes - from.readBytes >= WORKING_BYTES_MIN) {
      if (idleLooks >= PAUSE_LOOKS) working.push([]);
      working.at(-1)?.push({ from, to });
      idleLooks = 0;
    } else {
      idleLooks += 1;
    }
    from = to;
    const first = working[0]?.[0];
    const last = working.at(-1)?.at(-1);
    if (idleLooks === 0 || first === undefined || last === undefined) continue;
    const bytes = await work.doneBytes();
    if (bytes === undefined) continue;
    return {
      // About half of the first and of the last interval belong to the work.
      ms: last.to.atMs - first.to.atMs,
      stretches: working.flatMap(withoutEdges),
      bytes,
      loopSeconds: to.loopSeconds - first.from.loopSeconds,
    };
  }
}

/** The work has begun during the first interval, and ended during the last. */
function withoutEdges(intervals: readonly Interval[]): Interval[] {
  const first = intervals[0];
  const last = intervals.slice(1).at(-1);
  return first === undefined || last === undefined ? [] : [{ from: first.to, to: last.from }];
}

function appendsRow(kind: Kind, rounds: readonly Beside[], isQuick: boolean): RowResult {
  const spans = rounds.map(({ span }) => span);
  const working = rounds.flatMap((each) => each.working);
  const control = rounds.flatMap((each) => each.control);
  const value = percentile(working, 0.99);
  const limit = percentile(control, 0.99);
  const ratios = rounds.map(
    (each) => percentile(each.working, 0.99) / percentile(each.control, 0.99),
  );
  const note =
    `${working.length} appends to each server, ${APPENDS_PER_SECOND} a second; the limit is the server without the work; ` +
    `the work took ${(sum(spans.map(({ ms }) => ms)) / 1_000).toFixed(0)} s with its pauses, at ${megabytesPerSecond(spans)} MB/s; ` +
    `p50 ${median(working).toFixed(2)} and ${median(control).toFixed(2)} ms; ` +
    `ratio of each round: ${ratios.map((each) => each.toFixed(2)).join(", ")}`;
  const named = { row: `append p99 during ${kind.name}`, unit: "ms", note };
  const result = ratedAgainst(named, { value, limit, ratio: value / limit }, GOAL);
  if (isQuick || working.length >= SAMPLES_MIN) return result;
  return { ...result, ok: false, failed: `too few appends for a p99: ${note}` };
}

function loopRow(kind: Kind, spans: readonly Span[]): RowResult {
  const values = spans.map(({ loopSeconds, bytes }) => (1_000 * loopSeconds) / (bytes / 1e9));
  const note =
    `${kind.note}; processor time of the main thread, without appends, at ${megabytesPerSecond(spans)} MB/s; ` +
    `each round: ${values.map((each) => each.toFixed(0)).join(", ")}`;
  return told({ row: `event loop time for ${kind.name}`, unit: "ms CPU/GB", note }, median(values));
}

function megabytesPerSecond(spans: readonly Span[]): string {
  const ms = sum(spans.map((each) => each.ms));
  return (sum(spans.map(({ bytes }) => bytes)) / ms / 1_000).toFixed(0);
}

function sum(values: readonly number[]): number {
  return values.reduce((total, each) => total + each, 0);
}
