/**
 * Rebuilds the damaged `.side` file of a local segment. Other replicas cannot supply it, because their segments have
 * other boundaries. The method depends on what precedes the segment:
 *
 * | before it       | method                                                                                  |
 * | --------------- | --------------------------------------------------------------------------------------- |
 * | a dense segment | Replay that segment.                                                                    |
 * | a sparse one    | The state is lost. `SelfRepair` merges both segments, which removes the boundary.       |
 * | no entry at all | The state is the initial one.                                                           |
 * | deleted entries | The state is lost. The segment is marked as sparse, and gets a placeholder (see below). |
 */
import { ENTRY_TYPE, hasCode } from "#base";
import type { CommittedEntries } from "../copy/committed-entries.ts";
import type { SideState } from "../format/control-entries.ts";
import { markerAt } from "../format/side-file.ts";
import type { PrefixMarker, Side } from "../format/side-file.ts";
import { encodeTopicChange } from "../format/topic-entry.ts";
import { headOnly, type Segment } from "../segment/segment.ts";
import { markAsFollowingSparse } from "../sparse/install.ts";
import type { MergeDeps } from "../sparse/merge.ts";
import { withTopics } from "../topics/log-state.ts";
import { asPlaceholder } from "../topics/table-layout.ts";
import { TopicTable } from "../topics/topic-table.ts";

export interface SideRepairDeps extends MergeDeps {
  /** A function, because `CommittedEntries` also reads cold segments, and so is constructed later. */
  readonly committedEntries: () => Pick<CommittedEntries, "knownStateAt">;
}

/**
 * Rebuilds a segment's `.side` file by replaying the entries before the segment, which must be committed. Returns false
 * if they cannot be replayed.
 */
export async function recomputeSide(
  deps: SideRepairDeps,
  segment: Segment,
  signal: AbortSignal,
): Promise<boolean> {
  const { options, segments, editor, appender } = deps;
  const expects = segments.expect([segment]);
  const previous = segments.forIndex(segment.firstIndex - 1);
  let marker: PrefixMarker | undefined;
  if (segment.firstIndex === 1) {
    // No entry contains the initial configuration, so use the current configuration, as `activeSide` does.
    const { configuration } = appender.control;
    const state = new Uint8Array(0);
    marker = { ...segment.head, configuration, configurationIndex: 0, state };
  } else if (previous !== undefined) {
    marker = await replayUpTo(deps, segment.firstIndex, options.newState(), signal);
  }
  if (marker === undefined) return false;
  // If the `.side` header was damaged, recovery reconstructed it from the segment's first fence, which does not
  // identify the previous segment. Restore that link here.
  const link = segment.head.previousFirstIndex === 0 &&
    previous !== undefined && {
      previousFirstIndex: previous.firstIndex,
      previousBytes: previous.sizeBytes,
      previousDefaultBytes: previous.defaultBytes,
    };
  // Store no commit index above the log's current one. Otherwise the replayed entries would count as committed, and a
  // program that embeds the log could no longer truncate them.
  const commitIndex = Math.min(marker.commitIndex, appender.commitIndex);
  const side = { ...segment.head, ...marker, ...link, commitIndex };
  await editor.apply({ kind: "metadata", expects }, () => replaceSide(segment, side));
  return true;
}

async function replayUpTo(
  { committedEntries }: SideRepairDeps,
  index: number,
  above: SideState | undefined,
  signal: AbortSignal,
): Promise<PrefixMarker | undefined> {
  if (above === undefined) return undefined;
  try {
    return await committedEntries().knownStateAt(index, above, signal);
  } catch (error) {
    if (hasCode(error, "DATA_LOSS")) return undefined;
    throw error;
  }
}

/**
 * Replaces the first segment's damaged `.side` file with a placeholder state, in which the topics exist but are empty.
 * The segment must be committed. Returns false if the next segment's `.side` file is damaged too.
 *
 * The exact state is not needed, because the segment is marked as sparse and so is never replayed: followers and
 * restores use the state after it. All earlier records are deleted, so the placeholder's offsets of 0 are valid lower
 * bounds.
 */
export async function writePlaceholderSide(deps: SideRepairDeps, first: Segment): Promise<boolean> {
  const { options, segments, editor, tiering } = deps;
  const next = segments.after(first) as Segment;
  const expects = segments.expect([first, next]);
  const after = await next.readSide();
  if (after === undefined) return false;
  const { start } = first;
  const control = {
    ...after,
    configurationIndex: Math.min(after.configurationIndex, start.index - 1),
    logStart: {
      ...after.logStart,
      index: Math.min(after.logStart.index, start.index),
      offset: Math.min(after.logStart.offset, start.offset),
    },
    topicBytes: first.head.topicBytes || Math.max(0, (after.topicBytes ?? 0) - first.sizeBytes),
  };
  const state = withTopics(after.state, (topics) => emptyTopicsBefore(start.index, topics));
  const side = { ...first.head, ...markerAt(start, control, start.index - 1, state) };
  return editor.apply({ kind: "metadata", expects }, async () => {
    // Durably mark the segment as sparse before writing the placeholder state. Otherwise recovery could replay the
    // segment on top of the placeholder, and compute a wrong state.
    const isMarked = await markAsFollowingSparse(options, next, tiering());
    if (isMarked) await replaceSide(first, side);
    return isMarked;
  });
}

/**
 * Encodes a placeholder topic table. It lists the topics of `later` that were created before the entry `index`, all
 * with empty partitions.
 */
function emptyTopicsBefore(index: number, later: TopicTable): Uint8Array {
  const table = new TopicTable();
  const header = { type: ENTRY_TYPE.topic, term: 0, baseOffset: 0, appendedAt: 0, recordCount: 0 };
  for (const { id, name, settings, partitionCount: partitions } of later.all) {
    if (id >= index) break;
    const payload = encodeTopicChange({ kind: "create", name, settings, partitions });
    table.apply({ ...header, index: id, payload });
  }
  return asPlaceholder(table.encode());
}

async function replaceSide(segment: Segment, side: Side): Promise<void> {
  await segment.overwriteSide(side);
  segment.relink(headOnly(side));
}
