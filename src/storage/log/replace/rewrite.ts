import type { Entry, Job } from "#base";
import type { Disk } from "../disk/disk.ts";
import { withoutRemoved } from "../format/emptied-entries.ts";
import * as limits from "../limits.ts";
import { Chunks } from "../segment/chunks.ts";
import type { Chunk } from "../segment/chunks.ts";
import { EntryWriter, FramesInMemory } from "./entry-writer.ts";
import type { EntryWriterState } from "./entry-writer.ts";
import { Replacement } from "./replacement.ts";
import type { CheckedFile, Pace } from "./replacement.ts";
import type { Cursor, ScanResult } from "../segment/scan.ts";
import type { Segment } from "../segment/segment.ts";
import { entryWithoutErased } from "../topics/erasures.ts";
import { onlyForgotten } from "../topics/forgetting.ts";
import { copyChunk, groupsIn, surveyChunk } from "./chunk-copy.ts";
import type { ChunkToCopy } from "./chunk-copy.ts";
import { isRemovedIn } from "../reclaim/removed-bytes.ts";
import type { RemovalRules } from "../reclaim/removed-bytes.ts";
import { removedIn } from "./table-excerpt.ts";

export interface RewriteOptions {
  readonly removed: RemovalRules;
  /** A held segment is rewritten only for its erased records. */
  readonly isHeld: boolean;
  readonly pace: Pace;
}

/**
 * Writes a sealed segment without its removed and erased records into a second file. Index, term,
 * offsets and time of every entry stay. Undefined if the segment is damaged, or changed meanwhile.
 */
export async function rewrite(
  disk: Disk,
  segment: Segment,
  options: RewriteOptions,
): Promise<{ readonly file: Replacement; readonly checked: CheckedFile } | undefined> {
  const { life } = segment;
  const file = await Replacement.open(disk, segment, "rewrite");
  try {
    const isWhole = (await copy(segment, life, file, options)) && segment.life === life;
    const checked = isWhole ? await file.check(segment.end, options.pace) : undefined;
    if (checked !== undefined) return { file, checked };
  } catch (error) {
    await file.drop();
    throw error;
  }
  await file.drop();
  return undefined;
}

/** Returns whether the file has all entries. */
async function copy(
  segment: Segment,
  life: number,
  file: Replacement,
  { removed, isHeld, pace }: RewriteOptions,
): Promise<boolean> {
  const { sizeBytes, head } = segment;
  const { salt } = head;
  const writer = new EntryWriter(file, segment.start);
  const chunks = new Chunks(pace.jobs);
  const step = async (position: number, cursor: Cursor): Promise<ScanResult> => {
    const start = { sizeBytes, salt, position, cursor };
    const wanted = { from: cursor.index, to: Infinity };
    const bytesMax = pace.stepBytes();
    await segment.reading(() => segment.withFile((old) => chunks.load(old, start, bytesMax)));
    const survey = await chunks.run(surveyChunk, (bytes) => ({ bytes, start, wanted }));
    if (survey.result === undefined) {
      // If only a fence is damaged, the rewrite continues.
      const onEntry = takerOf(writer, removed, isHeld);
      const scan = { position, cursor, bytesMax, chunkBytes: limits.replacementStepBytes, onEntry };
      return segment.reading(() => segment.scan(scan));
    }
    const taskOf = (): RewriteTask => ({ salt, isHeld, writer: writer.save() });
    const copied = await copyChunk(chunks, survey, { job: rewriteChunk, taskOf, removed });
    if (copied.bytes.length > 0) await file.write(copied.bytes);
    writer.restore(copied.writer);
    return survey.result;
  };
  await file.writeFences(segment.start);
  let result: ScanResult | undefined;
  while (result?.isDone !== true) {
    const position = result?.endPosition ?? 0;
    const { writtenBytes } = file;
    result = await step(position, result?.cursor ?? segment.start);
    const isLost = result.damage.some(({ fence }) => fence === undefined);
    if (isLost || segment.life !== life) return false;
    await writer.flush();
    await pace.pause(result.endPosition - position, file.writtenBytes - writtenBytes);
  }
  await writer.end();
  return true;
}

function takerOf(
  writer: EntryWriter,
  removed: RemovalRules,
  isHeld: boolean,
): (entry: Entry) => void {
  const { topics } = removed;
  const isRemoved = isRemovedIn(removed);
  return (entry) => {
    const rule = isHeld ? onlyForgotten(isRemoved, topics, entry.index) : isRemoved;
    const left = withoutRemoved(entry, rule);
    writer.take(left, entryWithoutErased(left, topics.erasures));
  };
}

export interface RewriteTask {
  readonly salt: Uint8Array;
  readonly isHeld: boolean;
  readonly writer: EntryWriterState;
}

/** Returns the next bytes of the new file. */
export const rewriteChunk: Job<ChunkToCopy<RewriteTask>, Chunk & Pick<RewriteTask, "writer">> = {
  name: "log.rewrite-chunk",
  async run(chunk) {
    const { salt, isHeld, writer: state } = chunk.task;
    const frames = new FramesInMemory(salt);
    const writer = new EntryWriter(frames, state.cursor);
    writer.restore(state);
    const take = takerOf(writer, removedIn(chunk.excerpt), isHeld);
    for await (const entries of groupsIn(chunk)) {
      for (const entry of entries) take(entry);
      await writer.flush();
    }
    return { writer: writer.save(), bytes: frames.over(chunk.bytes) };
  },
};
