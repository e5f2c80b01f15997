/** What the topics of a log must contain, computed from its entries. */
import assert from "node:assert/strict";
import { below, chance, encodeBatch, putU32, stampBatch } from "../../src/base/index.ts";
import type { Random, TopicSettings } from "../../src/base/index.ts";
import {
  decodeRemovals,
  decodeTopicChange,
  DEFAULT_PARTITION,
  encodeParts,
  encodeRemovals,
  encodeTopicChange,
  ENTRY_TYPE,
  offsetsOf,
  partsOf,
  TopicTable,
} from "../../src/storage/log/index.ts";
import type { Entry, Erasure, Log, Partition, TopicChange } from "../../src/storage/log/index.ts";
import type { Machine } from "./model-machine.ts";
import { assertBatch, erasuresAt } from "./model.ts";
import type { State } from "./model.ts";

interface ModelPartition {
  lowest: number;
  next: number;
  /** Records below this are before the first entry of the log. */
  readonly absentBelow: number;
  readonly batches: Uint8Array[];
}

interface ModelTopic {
  readonly name: string;
  readonly partitions: ModelPartition[];
}

/** The topics after the entry `upToIndex`, by id. */
function topicsAt({ beginning, entries }: State, upToIndex: number): Map<number, ModelTopic> {
  const topics = new Map<number, ModelTopic>();
  const before = new TopicTable();
  before.restore(beginning.topics);
  for (const { id, name, partitions } of before.all) {
    const rows = partitions.map(({ lowestOffset: lowest, nextOffset: next }) => {
      return { lowest, next, absentBelow: next, batches: [] };
    });
    topics.set(id, { name, partitions: rows });
  }
  for (const entry of entries) if (entry.index <= upToIndex) applyTo(topics, entry);
  return topics;
}

function applyTo(topics: Map<number, ModelTopic>, { type, index, payload }: Entry): void {
  if (type === ENTRY_TYPE.topicRecords) {
    for (const { topicId, partition, batch } of partsOf(payload)) {
      const found = topics.get(topicId)?.partitions[partition];
      assert.ok(found !== undefined, "a part belongs to a topic");
      const { from, to } = offsetsOf(batch);
      assert.equal(from, found.next, "a part continues its partition");
      found.batches.push(batch);
      found.next = to;
    }
  } else if (type === ENTRY_TYPE.removal) {
    for (const { topicId, partition, offset } of decodeRemovals(payload).removals) {
      const found = topics.get(topicId)?.partitions[partition];
      if (found !== undefined) found.lowest = Math.max(found.lowest, offset);
    }
  } else if (type === ENTRY_TYPE.topic) {
    const change = decodeTopicChange(payload);
    if (change.kind === "delete") {
      topics.delete(change.topicId);
    } else {
      if (change.kind === "create") topics.set(index, { name: change.name, partitions: [] });
      const { partitions } = topics.get(change.kind === "create" ? index : change.topicId) ?? {};
      while (partitions !== undefined && partitions.length < change.partitions) {
        partitions.push({ lowest: 0, next: 0, absentBelow: 0, batches: [] });
      }
    }
  }
}

/** The encoded table after the entry `upToIndex`, from a replay of all entries. */
function replayed({ beginning, entries }: State, upToIndex: number): Uint8Array {
  const table = new TopicTable();
  table.restore(beginning.topics);
  for (const entry of entries) if (entry.index <= upToIndex) table.apply(entry);
  return table.encode();
}

/** Compares both tables of topics, and all records that are committed, with the model. */
export async function checkTopics(log: Log, state: State, commitIndex: number): Promise<void> {
  const committed = Math.max(commitIndex, state.beginning.firstIndex - 1);
  assertBytes(log.topics.encode(), replayed(state, log.lastIndex), "the topics");
  const { table } = log.committedTopics;
  assertBytes(table.encode(), replayed(state, committed), "the committed topics");
  const expected = topicsAt(state, committed);
  const erasures = erasuresAt(state, committed);
  assert.deepEqual(
    [...table.all].map(({ id, name }) => [id, name]),
    [...expected].map(([id, { name }]) => [id, name]),
  );
  for (const [id, { name, partitions }] of expected) {
    for (const [partition, wanted] of partitions.entries()) {
      const found = table.partition({ topicId: id, partition });
      assert.ok(found !== undefined, `${name}/${partition} exists`);
      for (const maxBytes of [1, 5000]) {
        await checkPartition(log, found, wanted, { maxBytes, erasures });
      }
    }
  }
}

async function checkPartition(
  log: Log,
  partition: Partition,
  { lowest, next, absentBelow, batches }: ModelPartition,
  { maxBytes, erasures }: { readonly maxBytes: number; readonly erasures: readonly Erasure[] },
): Promise<void> {
  const what = `${partition.topic.name}/${partition.partition}`;
  const reads = log.records.partition(partition);
  assert.equal(reads.lowestOffset, lowest, `the lowest offset of ${what}`);
  assert.equal(reads.highWatermark, next, `the next offset of ${what}`);
  const options = { maxBytes, limitOffset: next };
  const outOfRange = { code: "OFFSET_OUT_OF_RANGE" };
  if (lowest > 0) await assert.rejects(reads.readBatches(lowest - 1, options), outOfRange);
  if (lowest < absentBelow) await assert.rejects(reads.readBatches(lowest, options), outOfRange);
  const first = Math.max(lowest, absentBelow);
  const expected = batches.filter((batch) => offsetsOf(batch).to > first);
  for (let offset = first; offset < next;) {
    const found = await reads.readBatches(offset, options);
    assert.ok(found.length > 0, `${what} returns a batch at ${offset}`);
    for (const batch of found) {
      assertBatch(batch, expected.shift(), {
        id: partition,
        erasures,
        what: `${what} at ${offset}`,
      });
      offset = offsetsOf(batch).to;
    }
  }
  assert.deepEqual(expected, [], `every batch of ${what} was read`);
}

function assertBytes(
  found: Uint8Array | undefined,
  expected: Uint8Array | undefined,
  what: string,
): void {
  assert.ok(found !== undefined && expected !== undefined, `${what} exist`);
  assert.equal(Buffer.compare(found, expected), 0, `${what} are as expected`);
}

// --- operations ----------------------------------------------------------------------------------

const NAMES = ["a", "b", "c", "d", "e"];
const SETTINGS: readonly TopicSettings[] = [
  {},
  { "retention.bytes": "700" },
  { "retention.ms": "1000" },
];

/** Creates, changes or deletes a topic. The first one raises the feature level. */
export function takeTopicChange(machine: Machine): void {
  const { log, random } = machine;
  raiseLevel(machine);
  machine.take(ENTRY_TYPE.topic, encodeTopicChange(someChange(log, random, machine)), 0);
}

function raiseLevel(machine: Machine): void {
  if (machine.log.control.featureLevel > 0) return;
  const level = new Uint8Array(4);
  putU32(level, 0, 1);
  machine.take(ENTRY_TYPE.featureLevel, level, 0);
}

function someChange(log: Log, random: Random, machine: Machine): TopicChange {
  const name = machine.pick(NAMES);
  const settings = machine.pick(SETTINGS);
  const topic = log.topics.named(name);
  if (topic === undefined) {
    return { kind: "create", name, partitions: 1 + below(random, 2), settings };
  }
  if (chance(random, 0.5)) {
    machine.happened.topicsDeleted++;
    return { kind: "delete", topicId: topic.id };
  }
  const partitions = topic.partitions.length + below(random, 2);
  return { kind: "change", topicId: topic.id, partitions, settings };
}

/** Appends an entry with batches for up to three partitions. */
export function takeParts(machine: Machine): void {
  const { log, random, clock } = machine;
  if (log.topics.size === 0) takeTopicChange(machine);
  const all = [...log.topics.all].flatMap(({ partitions }) => partitions);
  if (all.length === 0) return;
  const chosen = new Set(Array.from({ length: 1 + below(random, 3) }, () => machine.pick(all)));
  const parts = [...chosen].map((partition) => {
    const values = Array.from({ length: 1 + below(random, 3) }, () => {
      const text = `${partition.topic.name} ${partition.nextOffset} `;
      return { value: new TextEncoder().encode(text + "t".repeat(below(random, 90))) };
    });
    const batch = encodeBatch(values, { nowMs: clock.now() });
    stampBatch(batch, partition.nextOffset, log.hardState.term);
    machine.happened.topicRecords += values.length;
    return { topicId: partition.topicId, partition: partition.partition, batch };
  });
  machine.take(ENTRY_TYPE.topicRecords, encodeParts(parts), 0);
}

/** Removes the first committed records of a partition. */
export async function takeRemoval(machine: Machine): Promise<void> {
  const { log, random } = machine;
  const all = [...log.committedTopics.table.all].flatMap(({ partitions }) => partitions);
  if (all.length === 0) return;
  const partition = machine.pick(all);
  const { lowestOffset, nextOffset } = partition;
  const offset = lowestOffset + below(random, nextOffset - lowestOffset + 1);
  const removal = await log.retention.topics.removalBefore(partition, offset);
  machine.take(ENTRY_TYPE.removal, encodeRemovals([removal]), 0);
}

/** Erases some committed records of `default` or of a topic. */
export function takeErasure(machine: Machine): void {
  const { log, random, happened, commitIndex, state } = machine;
  const topics = [...log.committedTopics.table.all].flatMap(({ partitions }) => partitions);
  const partition = chance(random, 0.4) ? undefined : machine.pick([undefined, ...topics]);
  const last = state.entries.findLast(({ index }) => index <= commitIndex);
  const { topicId, partition: number } = partition ?? DEFAULT_PARTITION;
  const { lowestOffset } = partition ?? log.records;
  const end = partition?.nextOffset ?? (last && last.baseOffset + last.recordCount) ?? 0;
  if (lowestOffset >= end) return;
  const from = lowestOffset + below(random, end - lowestOffset);
  const to = Math.min(end, from + 1 + below(random, 4));
  raiseLevel(machine);
  happened.erased += to - from;
  const payload = encodeRemovals([], [{ topicId, partition: number, from, to }]);
  machine.take(ENTRY_TYPE.removal, payload, 0);
}

/** Removes what the settings of the topics do not keep. */
export async function takeRetention(machine: Machine): Promise<void> {
  const { log, clock } = machine;
  const removals = await log.retention.planTopicRemovals(clock.now());
  if (removals.length === 0) return;
  machine.happened.topicsTrimmed += removals.length;
  machine.take(ENTRY_TYPE.removal, encodeRemovals(removals), 0);
}
