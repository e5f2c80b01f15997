/**
 * The state after a lost last pack. No object has it, so it is derived from the state before the loss and from the
 * tail. It must fit the tail's entries, because followers check that, and must not use an offset a second time.
 */
import {
  ENTRY_TYPE,
  isInternalTopic,
  isMarkerBatch,
  isTransactionalBatch,
  putU32,
  readBatchHeader,
} from "#base";
import type { Entry, EntryType, ProducerIdentity } from "#base";
import {
  encodeRemovals,
  encodeTopicChange,
  encodeTransaction,
  lostOffsetsPerEntry,
  markerAt,
  offsetsOf,
  partsIn,
  TopicRows,
  topicsIn,
} from "#storage/log";
import type { PrefixMarker, ReplayedState, TopicTable } from "#storage/log";
import type { Withdrawn } from "../catalog/withdrawn.ts";
import { sideBefore, whyUnreadable } from "../cold-source/join-and-restore.ts";
import type { Row } from "../packs/row.ts";
import type { Reading } from "./reading.ts";
import { entriesOf } from "./survey.ts";

/**
 * A sparse pack can stand for billions of entries, and offsets end at 2^53. This limit equals nine years at a million
 * records per second.
 */
const SKIPPED_OFFSETS_MAX = 2 ** 48;

export interface Guess {
  readonly marker: PrefixMarker;
  /** The lost entries that the guess replaces. */
  readonly withdrawn: Withdrawn;
  /** The topics whose creation is lost, and of which the tail has records. */
  readonly renamed: readonly string[];
  /** The ids of copies whose round of compaction began in the lost entries. The marker has them as topics. */
  readonly copies: readonly number[];
}

/** The constraints that the tail's entries place on the state before them. */
interface Traces {
  /** By topic id, then by partition. */
  readonly firstOffsets: Map<number, Map<number, number>>;
  readonly copies: Set<number>;
  /** The producers that have transactional batches in the tail, by id. */
  readonly producers: Map<number, ProducerIdentity>;
}

/** `state` is the state before the first lost entry, and is modified. `packs` begin at the log start. */
export async function guessState(
  reading: Reading,
  state: ReplayedState,
  packs: readonly Row[],
): Promise<Guess> {
  const { topics, cursor: start } = state;
  const { after: end, featureLevel, logStartAfter } = packs.at(-1) as Row;
  const traces = await tracesIn(reading, end.index);
  if (featureLevel > state.control.featureLevel) {
    const level = new Uint8Array(4);
    putU32(level, 0, featureLevel);
    state.apply(entryOf(start.index, ENTRY_TYPE.featureLevel, level));
  }
  const renamed = addTopics(topics, traces);
  const lost = packs.filter(({ after }) => after.index > start.index);
  // Emptied batches are missing from `batchBytes`, so comparing the sizes is conclusive only if `requiredCommitIndex`
  // is 0.
  const hasOnlyDefault = lost.every(
    (row, at) =>
      row.requiredCommitIndex === 0 &&
      row.batchBytes === row.defaultBytes &&
      row.before.index <= (lost[at - 1]?.after ?? start).index,
  );
  const count = Math.min((end.index - start.index) * lostOffsetsPerEntry, SKIPPED_OFFSETS_MAX);
  skipOffsets(topics, traces, hasOnlyDefault ? 0 : count);
  addProducers(topics, traces, end.index);
  // Recover the lost entries' erasures from `head`, which keeps an erasure until no pack has the erased content.
  for (const erasure of reading.view.erasures) {
    if (erasure.index >= start.index && erasure.index < end.index) topics.erasures.add(erasure);
  }
  await removeBefore(reading, topics, packs[0] as Row);
  const marker = state.marker();
  // A row stores the log start's index but not its offset, so use the start of the first pack. The log has no earlier
  // entries.
  const { index, offset } = (packs[0] as Row).before;
  const isRaised = index > marker.logStart.index && index <= logStartAfter;
  const raised = { index, offset: Math.max(offset, marker.logStart.offset) };
  const logStart = { ...marker.logStart, ...(isRaised && raised) };
  return {
    marker: markerAt(end, { ...marker, logStart }, end.index - 1, marker.state),
    withdrawn: { firstIndex: start.index, nextIndex: end.index },
    renamed,
    copies: [...traces.copies].filter((id) => topics.withId(id) !== undefined),
  };
}

async function tracesIn(reading: Reading, firstIndex: number): Promise<Traces> {
  const traces: Traces = { firstOffsets: new Map(), copies: new Set(), producers: new Map() };
  const note = (entry: Entry): void => {
    for (const { topicId, partition, batch, origin } of partsIn(entry)) {
      if (isTransactionalBatch(batch) && !isMarkerBatch(batch) && origin === undefined) {
        const { producerId: id, producerEpoch: epoch } = readBatchHeader(batch);
        traces.producers.set(id, { id, epoch });
      }
      if (topicId >= firstIndex) continue;
      if (origin !== undefined) traces.copies.add(topicId);
      const offsets = traces.firstOffsets.get(topicId) ?? new Map<number, number>();
      if (!offsets.has(partition)) offsets.set(partition, offsetsOf(batch).from);
      traces.firstOffsets.set(topicId, offsets);
    }
  };
  for (const { row, firstIndex: from } of reading.chain.links) {
    if (row.kind !== "tail") continue;
    await reading.run(async () => {
      for await (const entries of entriesOf(reading, row, from)) entries.forEach(note);
    });
  }
  return traces;
}

/** Creates the topics and partitions that the tail uses. Returns the names of the new topics. */
function addTopics(topics: TopicTable, { firstOffsets, copies }: Traces): string[] {
  const renamed: string[] = [];
  // Sort first, because the table must keep its topics in id order.
  for (const [topicId, offsets] of [...firstOffsets].sort(([a], [b]) => a - b)) {
    const partitions = [...offsets.keys()].reduce((count, each) => Math.max(count, each + 1), 1);
    const topic = topics.withId(topicId);
    if (topics.copyWithId(topicId) !== undefined || partitions <= (topic?.partitionCount ?? 0)) {
      continue;
    }
    let name = `lost-topic-${topicId}`;
    while (topics.named(name) !== undefined) name += "_";
    const change =
      topic === undefined
        ? ({ kind: "create", name, partitions, settings: {} } as const)
        : ({ kind: "change", topicId, partitions, settings: topic.settings } as const);
    topics.apply(entryOf(topicId, ENTRY_TYPE.topic, encodeTopicChange(change)));
    if (topic === undefined && !copies.has(topicId)) renamed.push(name);
  }
  return renamed;
}

/**
 * Sets each partition's next offset to that of its first batch in the tail. A partition without such a batch skips as
 * many offsets as the lost entries could have used. Internal topics skip none, because a gap would make their whole
 * state unusable even if nothing is missing. That is safe: no client holds their offsets, and the withdrawn entries
 * never return.
 */
function skipOffsets(topics: TopicTable, { firstOffsets }: Traces, count: number): void {
  const guessed = [...topics.all]
    .filter((topic) => !isInternalTopic(topic))
    .flatMap(({ partitions }) => partitions)
    .filter(({ topicId, partition }) => firstOffsets.get(topicId)?.has(partition) !== true)
    .map(({ topicId, partition, nextOffset }) => {
      return { topicId, partition, nextOffset: nextOffset + count };
    });
  const known = [...firstOffsets].flatMap(([topicId, offsets]) =>
    [...offsets].map(([partition, nextOffset]) => ({ topicId, partition, nextOffset })),
  );
  topics.skipTo([...guessed, ...known]);
}

/**
 * Registers the tail's transactional producers. Without its producer's row, a transaction that never ends would count
 * as committed.
 */
function addProducers(topics: TopicTable, { producers }: Traces, firstIndex: number): void {
  for (const producer of producers.values()) {
    const { id } = producer;
    if (id >= firstIndex || topics.transactions.ofProducer(id) !== undefined) continue;
    const row = { transactionalId: `lost-producer-${id}`, owner: "", timeoutMs: 1 };
    const init = encodeTransaction({ kind: "init", producer, ...row });
    topics.apply(entryOf(id, ENTRY_TYPE.transaction, init));
  }
}

/**
 * Removes the records before the first pack. The log start advances only past removed records, so the lost entries must
 * have removed them.
 */
async function removeBefore(reading: Reading, topics: TopicTable, first: Row): Promise<void> {
  const side = await sideBefore(reading, first).catch(
    (error: unknown) => void whyUnreadable(error),
  );
  const rows = new TopicRows(topicsIn(side?.state ?? new Uint8Array(0)));
  for (let at = 0; at < rows.count; at++) {
    const { nextOffset: offset, appendedBytes: removedBytes, ...id } = rows.at(at);
    // Skip removals at or below `ownLowestOffset`, which would truncate the copy of a compacted partition.
    if (offset <= (topics.partition(id)?.ownLowestOffset ?? Infinity)) continue;
    topics.apply(entryOf(0, ENTRY_TYPE.removal, encodeRemovals([{ ...id, offset, removedBytes }])));
  }
}

function entryOf(index: number, type: EntryType, payload: Uint8Array): Entry {
  return { index, type, payload, term: 0, baseOffset: 0, appendedAt: 0, recordCount: 0 };
}
