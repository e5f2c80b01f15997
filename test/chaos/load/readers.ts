import { setTimeout as sleep } from "node:timers/promises";
import { below, ProglogError } from "../../../src/base/index.ts";
import type { Client, LogRecord, Topic } from "../../../src/clients/node/index.ts";
import type { History } from "./history.ts";
import type { RecreatedTopic } from "./recreated-topic.ts";
import type { Load } from "./writers.ts";

const FRESH_PAUSE_MS = 150;
const AFTER_FAILURE_MS = 100;
/** The pause of a slow reader that has reached the end. */
const LAP_PAUSE_MS = 1_000;
/** The longest time for which one stream follows a topic that is created again. */
const SESSION_MS_MAX = 6_000;

export function textIn({ value }: Pick<LogRecord, "value">): string {
  return Buffer.from(value ?? []).toString();
}

/** Repeatedly reads at the end of the partitions and beyond it, to detect outdated answers. */
export async function freshReader(
  { history, random, signal, rest }: Load,
  client: Client,
  partitions: readonly History[] = [history],
): Promise<void> {
  await using asked = client;
  while (!signal.aborted) {
    const read = partitions[below(random, partitions.length)] as History;
    const offset = Math.max(0, read.next - 2 + below(random, 4));
    await readFresh(read, read.on(asked), offset, signal);
    await rest(FRESH_PAUSE_MS);
  }
}

async function readFresh(
  history: History,
  log: Topic,
  offset: number,
  signal: AbortSignal,
): Promise<void> {
  const invokedAt = history.moment();
  try {
    const record = await log.read(offset, { consistency: "linearizable", signal });
    history.journal.freshReads++;
    history.saw(offset, textIn(record), invokedAt);
  } catch (caught) {
    history.checkError(caught);
    const { code, details } = ProglogError.from(caught);
    // For an offset below the start, the error says nothing about the end.
    const isBeyond = code === "OFFSET_OUT_OF_RANGE" && Number(details["next"]) <= offset;
    if (isBeyond) history.absent(offset, invokedAt);
    else await sleep(AFTER_FAILURE_MS);
  }
}

/**
 * Follows the log on any server. After a failure it continues with the next record, or at the start
 * of the log if that has moved. If `lags` is set, it reads slowly, and starts again when it has
 * reached the end.
 */
export async function consumer(load: Load, name: string, lags: boolean): Promise<void> {
  const { history, random, signal } = load;
  await using client = load.client();
  const log = history.on(client);
  let from = 0;
  while (!signal.aborted) {
    try {
      for await (const record of log.records({
        from,
        follow: !lags,
        consistency: "stale",
        signal,
      })) {
        if (record.offset !== from) {
          history.violate("S1", `${name} received offset ${record.offset} instead of ${from}`);
        }
        history.saw(record.offset, textIn(record));
        from = record.offset + 1;
        if (lags && from % 64 === 0) await sleep(below(random, 20));
      }
      if (lags) {
        from = (await log.offsets({ consistency: "stale", signal })).lowest;
        await load.rest(LAP_PAUSE_MS);
      }
    } catch (caught) {
      history.checkError(caught);
      const { code, details } = ProglogError.from(caught);
      const lowest = Number(details["lowest"]);
      if (code === "DATA_LOSS") history.violate("data-loss", `${name}: ${String(caught)}`);
      else if (code === "OFFSET_OUT_OF_RANGE" && lowest > from) from = lowest;
    }
    await sleep(below(random, AFTER_FAILURE_MS));
  }
}

/**
 * Follows a topic that is deleted and created again. All records of one stream must be of the same
 * topic, which is the one that existed when the stream began.
 */
export async function recreatedTopicReader(load: Load<RecreatedTopic>): Promise<void> {
  const { history: topic, random, signal } = load;
  while (!signal.aborted) {
    // A client waits for its own appends, also if they were in a deleted topic. So each stream has
    // a new client.
    await using client = load.client();
    const invokedAt = topic.journal.moment();
    const closeSignal = AbortSignal.timeout(below(random, SESSION_MS_MAX));
    let history: History | undefined;
    let next = 0;
    try {
      const options = { from: 0, follow: true, signal, closeSignal } as const;
      const records = topic.on(client).records({ ...options, consistency: "linearizable" });
      for await (const { offset, value } of records) {
        if (offset === 0) history = topic.onlyOneSince(invokedAt);
        if (offset !== next) {
          topic.violate("S1", `a reader received offset ${offset} instead of ${next}`);
        }
        history?.saw(offset, textIn({ value }));
        next = offset + 1;
      }
    } catch (error) {
      topic.checkError(invokedAt, error);
    }
    await sleep(below(random, AFTER_FAILURE_MS));
  }
}
