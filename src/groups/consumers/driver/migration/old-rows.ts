/**
 * Reads the job rows of releases 0.7.0 to 0.9.0. They are in the compacted partition 2 of a topic's delay store, and say
 * only where a job is. A row's key is the job's name. Unless the job is the newest with its id, the ticket is XORed
 * into the first 6 bytes. The record with the key 0 has the *forgotten* marks, as JSON.
 *
 * ```text
 * 0 stage u8 (delayed, appended, cancelled) · 1 flags u8 (1 newest, 2 has a call token, 4 had a delay) · 2 partition u16
 * 4 offset · 10 ticket · 16 due time · 22 creation time · 28 entry index · 34 term, each a little-endian u48
 * 40 key hash f64 · 48 timestamp f64 · 56 cluster id, padded with spaces to 16 bytes
 * ```
 */
import { delayedTopicOf, sourceIdOfDelayed } from "#base";
import type { TopicState } from "#base";
import {
  field,
  hasFinished,
  isCancelledIn,
  KEY_BYTES,
  rangeOf,
  transitions,
} from "#groups/consumers/core";
import type { Dispatcher, Group } from "#groups/consumers/core";
import type { PartitionReader } from "#server/service";
import { ticketOfPosition } from "../adding/tickets.ts";
import type { Dependencies } from "../options.ts";
import { lowestOffsetsOf } from "../start.ts";
import { recoverIds } from "./lost-ids.ts";
import { ReadableRecords } from "./unreadable.ts";

const JOB_ROWS_PARTITION = 2;
const U48 = 6;
const UNPLACED = 2 ** 48 - 1;

/** The partitions that still have such rows, each with the topic of its jobs if that exists. */
export function oldRowLogs({
  topics,
}: Dependencies): { log: PartitionReader; source: TopicState | undefined }[] {
  return [...topics.listed.names].flatMap((topic) => {
    const sourceId = sourceIdOfDelayed(topic);
    const log =
      sourceId === undefined
        ? undefined
        : topics.partition({ topic, partition: JOB_ROWS_PARTITION });
    if (log === undefined || log.lowestOffset === log.highWatermark) return [];
    return { log, source: topics.withId(sourceId as number) };
  });
}

/** Gives the topic's ids to their owner. Each job in the topic is `queued` until `endPassedJobs`. */
export async function convertRows(
  deps: Dependencies,
  core: Dispatcher,
  { log, source }: { readonly log: PartitionReader; readonly source: TopicState },
  signal: AbortSignal,
): Promise<void> {
  const { topics } = deps;
  const pending = topics.partition({ topic: delayedTopicOf(source.id), partition: 0 });
  const creator = [...core.reading(source.name)][0]?.owner ?? "";
  const owner = core.claimIds(
    { topic: source.name, topicId: source.id, owner: creator },
    lowestOffsetsOf(topics, source),
  );
  const records = new ReadableRecords(deps, log, signal);
  const scan = (
    visit: (key: Buffer, value: Buffer | null, offset: number) => void,
  ): Promise<void> =>
    records.scan((cursor) => {
      const [key, value] = [cursor.key(), cursor.value()].map(
        (bytes) => bytes && Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length),
      );
      if (key) visit(key, value ?? null, cursor.offset);
    });
  // Only the last record of each key counts. Finding those first takes less memory than keeping the rows.
  const lastOffsets = new Map<string, number>();
  await scan((key, value, offset) => {
    if (value === null) lastOffsets.delete(key.toString("latin1"));
    else lastOffsets.set(key.toString("latin1"), offset);
  });
  await scan((key, value, offset) => {
    if (value === null || lastOffsets.get(key.toString("latin1")) !== offset) return;
    lastOffsets.delete(key.toString("latin1"));
    if (key.length === KEY_BYTES) {
      // A lost record may have said that this delay has ended. The row would then hold its id without a job.
      if (value[0] === 0 && offset < records.gapsEnd) return;
      const partition =
        value[0] === 1
          ? topics.partition({ topic: source.name, partition: value.readUInt16LE(2) })
          : pending;
      if (partition?.isErased(value.readUIntLE(4, U48)) === false) convertRow(owner, key, value);
    } else {
      const [addedMs = 0, index = 0] = JSON.parse(value.toString()) as number[];
      owner.forgottenAddedMs = Math.max(owner.forgottenAddedMs, addedMs);
      owner.forgottenIndex = Math.max(owner.forgottenIndex, index);
    }
  });
  if (records.gapsEnd === 0) return;
  await recoverIds(deps, owner, signal);
  // Without these marks, a delayed job that has lost its row would be taken for a cancelled one.
  owner.forgottenAddedMs = core.context.wallMs;
  owner.forgottenIndex = topics.committedEntry().index;
}

function convertRow(owner: Group, storedKey: Buffer, value: Buffer): void {
  const [stage = 0, flags = 0] = value;
  const partition = value.readUInt16LE(2);
  const [offset = 0, ticket = 0, atMs = 0, addedMs = 0, index = 0, term = 0] = [
    4, 10, 16, 22, 28, 34,
  ].map((at) => value.readUIntLE(at, U48));
  const entry = { cluster: value.toString("latin1", 56, 72).trimEnd(), term, index };
  const placement = {
    offset: offset === UNPLACED ? -1 : offset,
    timestampMs: value.readDoubleLE(48),
    entry,
  };
  const isNewest = (flags & 1) !== 0;
  const key = Buffer.from(storedKey);
  if (!isNewest) {
    for (let at = 0; at < U48; at++) key[at] = (key[at] as number) ^ (value[10 + at] as number);
  }
  // A dead job whose id was reused has a second row, whose ticket comes from its position.
  const isByPosition = ticket === ticketOfPosition({ partition, offset });
  const naming = {
    key,
    ticket,
    hasId: isNewest || isByPosition || (flags & 2) !== 0,
    hasToken: (flags & 2) !== 0,
  };
  const known = stage === 1 ? owner.partitions[partition]?.rows.get(offset) : undefined;
  if (known !== undefined) {
    const { rows } = owner;
    const isBetter = isNewest || (!isByPosition && !rows.has(known, field.IS_NEWEST));
    if (!isBetter) return;
    naming.hasId ||= rows.has(known, field.HAS_ID);
    transitions.free(owner, known, false);
  }
  const row = transitions.add(owner, naming, addedMs, (flags & 4) !== 0, isNewest);
  if (stage === 1) transitions.append(owner, row, partition, value.readDoubleLE(40), placement);
  else transitions.delay(owner, row, partition, atMs, placement);
  if (stage === 2) transitions.endUndated(owner, row, "cancelled");
}

/** Ends the rows whose jobs the group has passed without a dead letter, or forgets them if their outcome is unknown. */
export function endPassedJobs(group: Group): void {
  const { rows } = group;
  for (const source of group.isStandby ? [] : group.partitions) {
    for (const row of source.rows.values()) {
      if (rows.stateOf(row) !== "queued" || !rows.has(row, field.HAS_NAME)) continue;
      const offset = rows.get(row, field.OFFSET);
      const lane = source.lanes.get(rows.get(row, field.KEY_HASH));
      if (source.cancelled.has(offset) || (lane && isCancelledIn(lane, offset))) {
        transitions.endUndated(group, row, "cancelled");
      } else if (hasFinished(source, rangeOf(offset), rows.get(row, field.KEY_HASH))) {
        if (source.forgotten.has(offset)) transitions.free(group, row);
        else transitions.endUndated(group, row, "finished");
      }
    }
  }
}
