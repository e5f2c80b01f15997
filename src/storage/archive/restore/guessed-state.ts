/**
 * Guesses the log state after the last pack when that pack is lost. No object stores this state, so it is derived from
 * the last known state and from the entries in the tail objects that follow.
 *
 * The guess must be consistent with those entries, because followers validate them against it. It must also prevent new
 * records from reusing the offsets of lost ones.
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
 * The maximum number of offsets that a partition skips to avoid reusing those of lost records. A lost sparse pack can
 * span billions of entries, so an uncapped estimate could exceed the largest offset, 2^53. The cap still covers nine
 * years at a million records per second.
 */
const SKIPPED_OFFSETS_MAX = 2 ** 48;

export interface Guess {
  readonly marker: PrefixMarker;
  /** The index range of the lost entries. It must stay a gap in the catalog, even if the lost pack reappears. */
  readonly withdrawn: Withdrawn;
  /** The substitute names of topics that have records in the tail, but were created in the lost entries. */
  readonly renamed: readonly string[];
  /**
   * The ids of the compacted copies (the hidden partitions that compaction writes) that were created in the lost
   * entries. `marker` represents them as ordinary topics, which the restore deletes after appending the tail.
   */
  readonly copies: readonly number[];
}

/** What the entries in the tail objects reveal about the lost log state. The guessed state must agree with this. */
interface Traces {
  /** The offset of each partition's first batch in the tail, by topic id and then by partition. */
  readonly firstOffsets: Map<number, Map<number, number>>;
  readonly copies: Set<number>;
  /** The producers that have transactional batches in the tail, by id. */
  readonly producers: Map<number, ProducerIdentity>;
}

/**
 * Guesses the log state after the last pack. `state` is the log state before the first lost entry, and is modified in
 * place. `packs` lists the packs from the log start on.
 */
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
  // If the lost packs held only batches of the `default` topic, the other topics need not skip any offsets. Equal
  // `batchBytes` and `defaultBytes` prove that only if no batch was emptied (`requiredCommitIndex` is 0), because
  // `batchBytes` does not count emptied batches.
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
  // The lost entries may have advanced the log start. The catalog records the new start's index but not its offset, so
  // use the beginning of the first pack instead. The restored log has no entries before that point anyway.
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

/**
 * Creates any missing topics and partitions that the tail's batches belong to. The real topic names are lost, so this
 * generates substitute names and returns them.
 */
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
 * Advances each partition's next offset past the lost records. If the partition has a batch in the tail, that batch
 * gives the exact offset. Otherwise the partition skips `count` offsets, as many as the lost entries could have used.
 *
 * Internal topics are exempt from that estimate, because an offset gap would make all of their stored state unusable
 * even if no record was lost. Reusing their offsets is safe: no client stores them, and the lost entries stay excluded
 * from the archive even if their pack reappears (`catalog/withdrawn.ts`).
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
 * Registers each transactional producer that has batches in the tail objects but whose registration entry is lost.
 * Otherwise the records of that producer's unfinished transaction would be treated as committed.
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
 * Updates the guessed state so that all records before the pack `first` count as removed. The log start has advanced
 * past these records, so they must have been removed. The guessed state may not reflect that yet, because the removal
 * entries may be among the lost entries.
 */
async function removeBefore(reading: Reading, topics: TopicTable, first: Row): Promise<void> {
  const side = await sideBefore(reading, first).catch(
    (error: unknown) => void whyUnreadable(error),
  );
  const rows = new TopicRows(topicsIn(side?.state ?? new Uint8Array(0)));
  for (let at = 0; at < rows.count; at++) {
    const { nextOffset: offset, appendedBytes: removedBytes, ...id } = rows.at(at);
    // Skip the partition if the records below `offset` are already removed or compacted. A removal also applies to the
    // partition's compacted copy, so it would wrongly delete the records that survived compaction.
    if (offset <= (topics.partition(id)?.ownLowestOffset ?? Infinity)) continue;
    topics.apply(entryOf(0, ENTRY_TYPE.removal, encodeRemovals([{ ...id, offset, removedBytes }])));
  }
}

function entryOf(index: number, type: EntryType, payload: Uint8Array): Entry {
  return { index, type, payload, term: 0, baseOffset: 0, appendedAt: 0, recordCount: 0 };
}
