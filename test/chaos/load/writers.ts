import { setTimeout as sleep } from "node:timers/promises";
import { below, chance, DEFAULT_TOPIC, ProglogError } from "../../../src/base/index.ts";
import type { Random } from "../../../src/base/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { IDLE_MACHINE, type Waits } from "../waits.ts";
import type { History, Target } from "./history.ts";
import { textOf } from "./history.ts";

export interface Load<To = History> {
  /** The partition that the client uses. */
  readonly history: To;
  readonly random: Random;
  /** Opens a client of the cluster. The caller closes it. */
  readonly client: (timeoutMs?: number, attemptsMax?: number) => Client;
  readonly signal: AbortSignal;
  /** The pause between two calls: see `Pace`. */
  readonly rest: (msMax: number) => Promise<void>;
}

/** Errors that a correct producer must never get. */
const NEVER: ReadonlySet<string> = new Set([
  "UNKNOWN_PRODUCER",
  "SEQUENCE_GAP",
  "DUPLICATE_SEQUENCE",
  "PRODUCER_FENCED",
]);
const IN_FLIGHT_MAX = 16;
const PAUSE_MS_MAX = 80;
const MISMATCHES_MAX = 8;
const PLAIN_TIMEOUT_MS = 8_000;
/** The client's default. */
const DEADLINE_MS = 30_000;
/** A client gives up when its next pause would end after the deadline. */
const LAST_PAUSE_MS_MAX = 2_500;
const AFTER_FAILURE_MS = 50;

const bytesOf = (text: string): Buffer => Buffer.from(text);

/**
 * Appends with idempotent producers, each record to one of the partitions. After a producer has
 * failed, the next one starts.
 */
export async function idempotentWriter(
  load: Load,
  name: string,
  partitions: readonly History[] = [load.history],
): Promise<void> {
  for (let life = 0; !load.signal.aborted; life++) {
    await using client = load.client();
    await produce(load, client, `${name}.${life}`, partitions);
  }
}

/** Sends records until the producer fails or the run ends. */
async function produce(
  { random, signal, rest }: Load,
  client: Client,
  name: string,
  partitions: readonly History[],
): Promise<void> {
  const producer = client.producer();
  const waiting = new Set<Promise<void>>();
  const failure = new AbortController();
  const counts = new Map<History, number>();
  while (!signal.aborted && !failure.signal.aborted) {
    const history = partitions[below(random, partitions.length)] as History;
    const n = counts.get(history) ?? 0;
    counts.set(history, n + 1);
    const text = textOf(`${name}@${history.name}`, n);
    const begun = history.begin("idempotent", text);
    const { topic, partition } = history;
    const to = topic === DEFAULT_TOPIC ? {} : { topic, partition };
    const done = producer
      .send({ value: bytesOf(text) }, to)
      .then((sent) => sent.ack)
      .then(
        ({ offset, term }) => history.end(begun, offset, term),
        (error: unknown) => {
          const { code, message } = ProglogError.from(error);
          // All pending records fail with the same error.
          if (NEVER.has(code) && !failure.signal.aborted) {
            history.violate("producer-refused", `producer ${name} got ${code}: ${message}`);
          }
          failure.abort();
          history.failed(begun, error);
        },
      )
      .finally(() => waiting.delete(done));
    waiting.add(done);
    if (waiting.size >= IN_FLIGHT_MAX) await Promise.race(waiting);
    await rest(PAUSE_MS_MAX);
  }
  await Promise.all(waiting);
  await producer.close().catch(() => undefined);
}

/**
 * Appends each value once, and sometimes aborts early.
 *
 * produce-failed: any other call fails only at its deadline, and only if a disk was full or the majority was
 * healthy for less than the longest wait in a storm.
 */
export async function plainWriter(
  load: Load<Target>,
  name: string,
  { waits }: { readonly waits: Waits },
): Promise<void> {
  const { history, random, signal, rest } = load;
  await using client = load.client(DEADLINE_MS, Infinity);
  const log = history.on(client);
  for (let n = 0; !signal.aborted; n++) {
    const text = textOf(`${name}@${history.name}`, n);
    const cancel = chance(random, 0.02) ? AbortSignal.timeout(below(random, 20)) : undefined;
    const begun = history.begin("plain", text);
    const { healthyMs } = waits;
    try {
      const { offset, term } = await log.produce({ value: bytesOf(text) }, { signal: cancel });
      history.end(begun, offset, term);
    } catch (error) {
      history.failed(begun, error);
      const { code, message } = ProglogError.from(error);
      const tookMs = Math.round(performance.now() - begun.invokedMs);
      const isEarly = tookMs < DEADLINE_MS - LAST_PAUSE_MS_MAX;
      const wasHealthy =
        waits.healthyMs - healthyMs > IDLE_MACHINE.stormMs && code !== "RESOURCE_EXHAUSTED";
      if ((isEarly || wasHealthy) && !cancel?.aborted && !history.mayBeDeleted?.(begun)) {
        const call = `${name} of ${history.name}, after ${tookMs} ms`;
        history.violate("produce-failed", `${call}, got ${code}: ${message}`);
      }
      await sleep(AFTER_FAILURE_MS);
    }
    await rest(PAUSE_MS_MAX);
  }
}

/**
 * Appends at the last known end of the log. Several writers compete, and only one append succeeds
 * at each offset.
 */
export async function conditionalWriter(load: Load, name: string): Promise<void> {
  const { history, signal, rest } = load;
  await using client = load.client(PLAIN_TIMEOUT_MS);
  const log = history.on(client);
  let next = 0;
  for (let n = 0; !signal.aborted; n++) {
    const text = textOf(`${name}@${history.name}`, n);
    const begun = history.begin("conditional", text);
    try {
      const record = { value: bytesOf(text) };
      const { offset, term } = await log.produce(record, { expectedOffset: next });
      if (offset !== next) {
        history.violate(
          "expected-offset",
          `an append for offset ${next} was acknowledged at ${offset}`,
        );
      }
      history.end(begun, offset, term);
      next = offset + 1;
    } catch (error) {
      history.failed(begun, error);
      const told = error instanceof ProglogError ? Number(error.details["next"]) : Number.NaN;
      next = Number.isSafeInteger(told) ? told : history.next;
      // Retries at once, because another writer would win otherwise.
      if (Number.isSafeInteger(told) && n % MISMATCHES_MAX > 0) continue;
    }
    await rest(PAUSE_MS_MAX);
  }
}

/** Appends one record to each of the partitions at once: to all of them, or to none. */
export async function atomicWriter(
  load: Load,
  name: string,
  partitions: readonly History[],
): Promise<void> {
  const { history, signal, rest } = load;
  await using client = load.client(PLAIN_TIMEOUT_MS);
  for (let n = 0; !signal.aborted; n++) {
    const text = textOf(name, n);
    const begun = history.begin("atomic", text);
    const records = [{ value: bytesOf(text) }];
    try {
      const places = await client.produceAll(
        partitions.map(({ topic, partition }) => ({ topic, partition, records })),
      );
      partitions.forEach((each, at) => each.end(begun, places[at]?.offset ?? Number.NaN));
    } catch (error) {
      for (const each of partitions) each.failed(begun, error);
      await sleep(AFTER_FAILURE_MS);
    }
    await rest(PAUSE_MS_MAX);
  }
}
