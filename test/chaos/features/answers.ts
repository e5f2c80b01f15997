/**
 * Reads that are not linearizable, at each server over gRPC, HTTP and Kafka's protocol, and by a client of the
 * cluster. Their answers may be old, but not older than what all servers had long before: the _floor_.
 *
 * - stale-end: the end of a partition, in an answer or in an error, is not below the floor.
 * - short-read: a read without `follow` that ends without an error has the records below the floor.
 * - old-record-from-end: a read from `"end"` returns no record below the floor.
 * - missing-topic: a list of topics has those that all servers had.
 */
import { below, chance, DEFAULT_TOPIC, ProglogError } from "../../../src/base/index.ts";
import { connect as connectByHttp } from "../../../src/clients/browser/index.ts";
import type { HttpLog } from "../../../src/clients/browser/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { METADATA } from "../../../src/protocols/kafka/messages/index.ts";
import { KafkaClient } from "../../support/kafka-client.ts";
import type { Place } from "../lab.ts";
import type { History } from "../load/history.ts";
import { perMinute } from "../minimums.ts";
import { waitUnless } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

/** After this time, a server has stored its commit index, and still knows it after a kill. */
export const STORED_AFTER_MS = 3_000;
const PAUSE_MS_MAX = 300;
const SERVER_PAUSE_MS_MAX = 2_000;
const CALL_MS_MAX = 3_000;
const FOLLOW_MS = 300;
const RECORDS = 10;
const JUDGED = "answers compared with the floor";

/** The end that each server has reported for a partition, and what follows for later answers. */
export class Floor {
  readonly history: History;
  offset = 0;
  readonly #stored = new Map<number, number>();
  readonly #young = new Map<number, { process: object; next: number; atMs: number }>();

  constructor(history: History) {
    this.history = history;
  }

  /** An end counts when the same process answers again after `STORED_AFTER_MS`. */
  report(at: number, process: object, next: number, atMs: number): void {
    const young = this.#young.get(at);
    if (young?.process === process) {
      if (atMs - young.atMs < STORED_AFTER_MS) return;
      this.#stored.set(at, young.next);
    }
    this.#young.set(at, { process, next, atMs });
  }

  /** `servers` are those that clients can know. */
  raise(servers: readonly number[]): void {
    const lowest = Math.min(...servers.map((at) => this.#stored.get(at) ?? 0));
    this.offset = Math.max(this.offset, lowest);
  }
}

/** What the clients for gRPC and HTTP have in common. */
export interface Readable {
  offsets(options: {
    consistency: "stale";
    signal: AbortSignal;
  }): Promise<{ readonly next: number }>;
  records(options: {
    from: number | "start" | "end";
    limit: number;
    follow?: boolean;
    consistency?: "stale";
    signal: AbortSignal;
    closeSignal?: AbortSignal;
  }): AsyncIterable<{ readonly offset: number }>;
}

type Probe = (log: Readable, floor: Floor, reader: string, signal: AbortSignal) => Promise<unknown>;

async function askEnd(
  ...[log, { offset, history }, reader, signal]: Parameters<Probe>
): Promise<number> {
  const { next } = await log.offsets({ consistency: "stale", signal });
  if (next < offset) {
    history.violate("stale-end", `${reader} got the end ${next}; all servers had ${offset}`);
  }
  return next;
}

function readFrom(start: "start" | "floor"): Probe {
  return async (log, { offset, history }, reader, signal) => {
    const from = start === "start" ? start : Math.max(0, offset - RECORDS);
    const offsets: number[] = [];
    for await (const record of log.records({
      from,
      limit: RECORDS,
      consistency: "stale",
      signal,
    })) {
      offsets.push(record.offset);
    }
    const end = offsets.length === 0 ? history.deletedTo : (offsets.at(-1) ?? 0) + 1;
    if (offsets.length === RECORDS || end >= offset) return;
    history.violate(
      "short-read",
      `${reader} got ${offsets.length} records from ${from}; all servers had ${offset}`,
    );
  };
}

const followEnd: Probe = async (log, { offset, history }, reader, signal) => {
  const closeSignal = AbortSignal.timeout(FOLLOW_MS);
  for await (const record of log.records({
    from: "end",
    limit: 1,
    follow: true,
    signal,
    closeSignal,
  })) {
    if (record.offset >= offset) return;
    history.violate(
      "old-record-from-end",
      `${reader} got ${record.offset} from "end"; all servers had ${offset}`,
    );
  }
};

export const PROBES: readonly Probe[] = [askEnd, readFrom("start"), readFrom("floor"), followEnd];

/** Asks one question. A refusal is a correct answer. */
export async function ask(
  probe: Probe,
  log: Readable,
  floor: Floor,
  reader: string,
): Promise<unknown> {
  const { offset, history } = floor;
  try {
    const result = await probe(log, floor, reader, AbortSignal.timeout(CALL_MS_MAX));
    if (offset > 0) history.journal.count(JUDGED);
    return result;
  } catch (caught) {
    if (offset > 0) history.checkError(caught);
    const { code, details, message } = ProglogError.from(caught);
    if (code === "OFFSET_OUT_OF_RANGE" && Number(details["next"]) < offset) {
      history.violate("stale-end", `${reader} got "${message}"; all servers had ${offset}`);
    }
    return undefined;
  }
}

/** `list` rejects if the server refuses. */
export async function checkTopics(
  floors: readonly Floor[],
  reader: string,
  list: () => Promise<readonly (string | null)[]>,
): Promise<void> {
  const known = floors.filter(
    ({ offset, history }) => offset > 0 && history.topic !== DEFAULT_TOPIC,
  );
  const names = await list().catch(() => undefined);
  const missing = known.find(({ history }) => names?.includes(history.topic) === false);
  missing?.history.violate(
    "missing-topic",
    `${reader} got a list of topics without ${missing.history.topic}`,
  );
}

export function answers(scene: Scene): Part {
  const { lab, histories, signal } = scene;
  const floors = [histories.default, ...histories.topics].map((history) => new Floor(history));
  const raise = async (): Promise<void> => {
    while (!signal.aborted) {
      const known = lab.places.filter(
        ({ at, server }) => at < lab.replicas || server !== undefined,
      );
      for (const floor of floors) floor.raise(known.map(({ at }) => at));
      await waitUnless(PAUSE_MS_MAX, signal);
    }
  };
  return {
    needs: { [JUDGED]: perMinute(50) },
    run: () =>
      Promise.all([
        raise(),
        askCluster(scene, floors),
        ...lab.places.map((place) => askServer(scene, floors, place)),
      ]),
  };
}

async function askCluster(scene: Scene, floors: readonly Floor[]): Promise<void> {
  const { lab, waits, signal } = scene;
  const random = scene.random();
  await using client = lab.client();
  while (!signal.aborted) {
    const floor = floors[below(random, floors.length)] as Floor;
    const log = floor.history.on(client);
    const reader = "a client of the cluster";
    const wait = waits.begin(
      { name: "offsets" },
      `${reader} waits for the end of ${floor.history.name}`,
    );
    for (let end: unknown; end === undefined && !scene.signal.aborted;) {
      end = await ask(askEnd, log, floor, reader);
      if (end === undefined) await waitUnless(PAUSE_MS_MAX, signal);
    }
    wait.end();
    await ask(PROBES[below(random, PROBES.length)] as Probe, log, floor, reader);
    await scene.rest(PAUSE_MS_MAX);
  }
}

/** Each partition has a loop of its own, because a call for another one can hang. */
async function askServer(scene: Scene, floors: readonly Floor[], place: Place): Promise<void> {
  const { lab, journal, signal } = scene;
  const { at, name, host } = place;
  const random = scene.random();
  await using grpc = lab.only(at, CALL_MS_MAX);
  const http = connectByHttp(`http://${host.rpcAddress}`);
  const repeat = async (work: (server: object) => Promise<void>): Promise<void> => {
    while (!signal.aborted) {
      // Not longer on a busy machine, because a wrong answer may be possible only for some seconds.
      await waitUnless(below(random, SERVER_PAUSE_MS_MAX), signal);
      if (place.server !== undefined) await work(place.server);
    }
  };
  const askAbout = async (floor: Floor, server: object): Promise<void> => {
    const { history } = floor;
    const next = await ask(askEnd, history.on(grpc), floor, `gRPC at ${name}`);
    if (typeof next === "number") floor.report(at, server, next, journal.nowMs);
    const { topic, partition } = history;
    const byHttp = topic === DEFAULT_TOPIC ? http : http.topic(topic, { partition });
    const probe = PROBES[below(random, PROBES.length)] as Probe;
    if (chance(random, 0.5)) await ask(probe, history.on(grpc), floor, `gRPC at ${name}`);
    else await ask(probe, byHttp, floor, `HTTP at ${name}`);
  };
  const list = async (): Promise<void> => {
    await checkTopics(floors, `gRPC at ${name}`, () => namesOf(grpc));
    await checkTopics(floors, `HTTP at ${name}`, () => namesOf(http));
    await checkTopics(floors, `Kafka at ${name}`, () => kafkaNamesOf(place));
  };
  await Promise.all([
    repeat(list),
    ...floors.map((floor) => repeat((server) => askAbout(floor, server))),
  ]);
}

async function namesOf(client: Client | HttpLog): Promise<string[]> {
  const names: string[] = [];
  const signal = AbortSignal.timeout(CALL_MS_MAX);
  for await (const { name } of client.topics({ signal })) names.push(name);
  return names;
}

async function kafkaNamesOf({ host }: Place): Promise<(string | null)[]> {
  using client = await KafkaClient.open(`${host.address}:${host.kafkaPort}`);
  const { topics } = await client.ask(METADATA, 9, { topics: null });
  return topics.map(({ name }) => name);
}
