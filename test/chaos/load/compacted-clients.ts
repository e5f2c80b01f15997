/** The clients of the compacted topic. `compacted-partition.ts` checks what they get. */
import { setTimeout as sleep } from "node:timers/promises";
import { below, chance, ProglogError } from "../../../src/base/index.ts";
import type {
  Client,
  LogRecord,
  RecordsOptions,
  Table,
  Topic,
} from "../../../src/clients/node/index.ts";
import type { Lab } from "../lab.ts";
import { patiently } from "../wait.ts";
import { COMPACTED_TOPIC } from "./compacted-partition.ts";
import type { CompactedPartition } from "./compacted-partition.ts";
import type { Load } from "./writers.ts";

/** Rounds every few seconds. Tombstones expire during a run, but outlast the short jumps of clocks. */
export const COMPACTED_SETTINGS: Readonly<Record<string, string>> = {
  "cleanup.policy": "compact",
  "segment.ms": "2000",
  "delete.retention.ms": "20000",
};

const BURST_MAX = 12;
const WRITE_PAUSE_MS_MAX = 300;
const LAP_PAUSE_MS_MAX = 1_500;
const AFTER_FAILURE_MS = 100;
const END_PATIENCE_MS = 60_000;

type Compacted = Load<CompactedPartition>;

function on(client: Client, { partition }: CompactedPartition): Topic {
  return client.topic(COMPACTED_TOPIC, { partition });
}

function textOf(bytes: LogRecord["value"] | undefined): string | null {
  return bytes === null || bytes === undefined ? null : Buffer.from(bytes).toString();
}

/** Appends the records of the partition in their order. After a failure, it continues at the end. */
export async function keyWriter(load: Compacted): Promise<void> {
  const { history: model, random, signal } = load;
  await using client = load.client();
  const topic = on(client, model);
  const isOver = (): boolean => signal.aborted;
  while (!isOver()) {
    try {
      await using producer = topic.producer({ compression: chance(random, 0.5) ? "gzip" : "none" });
      let { next } = await topic.offsets({ consistency: "linearizable", signal });
      producer.expectOffset(next);
      do {
        for (let left = below(random, BURST_MAX); left >= 0; left--) {
          await producer.send(model.send(next++));
        }
        await producer.flush();
        model.acknowledgedEnd = next;
        await load.rest(WRITE_PAUSE_MS_MAX);
      } while (!isOver());
    } catch {
      await sleep(AFTER_FAILURE_MS);
    }
  }
}

/** Reads again and again, from the start or from any offset. `follows`: each stream lasts until it fails. */
export async function keyReader(load: Compacted, follows: boolean): Promise<void> {
  const { history: model, random, signal } = load;
  await using client = load.client();
  while (!signal.aborted) {
    const from = chance(random, 0.5) ? 0 : below(random, model.acknowledgedEnd + 1);
    const consistency = chance(random, 0.5) ? "linearizable" : "stale";
    const name = follows ? "a follower" : "a reader";
    await read(client, model, name, { from, follow: follows, consistency, signal }).catch(
      (caught: unknown) => checkError(model, name, caught),
    );
    await load.rest(LAP_PAUSE_MS_MAX);
  }
}

async function read(
  client: Client,
  model: CompactedPartition,
  name: string,
  options: RecordsOptions & { readonly from: number },
): Promise<ReadonlyMap<string, string>> {
  const reading = model.begin(name, options.from, options.consistency === "linearizable");
  for await (const { offset, key, value } of on(client, model).records(options)) {
    reading.saw(offset, { key: textOf(key) ?? "", value: textOf(value) });
  }
  return reading.table;
}

/** Compaction never raises the lowest offset, and no fault of a run loses data. */
function checkError(model: CompactedPartition, name: string, caught: unknown): void {
  const { code, message, details } = ProglogError.from(caught);
  const isCut = code === "OFFSET_OUT_OF_RANGE" && Number(details["lowest"]) > 0;
  if (isCut || code === "DATA_LOSS" || code === "INTERNAL") {
    model.violate("data-loss", `${name} got ${code}: ${message}`);
  }
}

/** `table` has been open through all faults. When the writers have ended, it must have the last values. */
export async function checkOpenTable(
  client: Client,
  table: Table,
  models: readonly CompactedPartition[],
): Promise<void> {
  const ends = await Promise.all(models.map((model) => endOf(client, model)));
  await patiently(() => table.sync());
  for (const [at, model] of models.entries()) {
    const own = [...table.entries()].filter(([key]) => key.startsWith(`${model.partition}/`));
    const values = new Map(own.map(([key, record]) => [key, record.text()]));
    model.checkTable("table()", values, ends[at] ?? 0);
  }
}

async function endOf(client: Client, model: CompactedPartition): Promise<number> {
  return (await patiently(() => on(client, model).offsets({ consistency: "linearizable" }))).next;
}

/** Stops the rounds, so that the files stay as they are, and reads each partition from every server. */
export async function checkCompacted(
  lab: Lab,
  models: readonly CompactedPartition[],
): Promise<void> {
  await using client = lab.client(END_PATIENCE_MS);
  await patiently(() =>
    client.changeTopic(COMPACTED_TOPIC, { settings: { "compaction.enabled": "false" } }),
  );
  for (const model of models) {
    const end = await endOf(client, model);
    for (const { at, name } of lab.core) {
      await using own = lab.only(at, END_PATIENCE_MS);
      const table = await patiently(() =>
        read(own, model, name, { from: 0, consistency: "linearizable" }),
      );
      model.checkTable(name, table, end);
    }
  }
}
