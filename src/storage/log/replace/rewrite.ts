import type { Entry, Job } from "#base";
import type { DamagedRange } from "../format/entry.ts";
import * as limits from "../limits.ts";
import { Chunks } from "../segment/chunks.ts";
import type { Chunk } from "../segment/chunks.ts";
import { blocksRewrite } from "../segment/damage.ts";
import type { Cursor, ScanResult } from "../segment/scan.ts";
import { damagedFile } from "../segment/segment-files.ts";
import type { Segment } from "../segment/segment.ts";
import type { RemovalRules } from "../topics/removed.ts";
import { copyChunk, groupsIn, surveyChunk } from "./chunk-copy.ts";
import type { ChunkToCopy } from "./chunk-copy.ts";
import { copyEntry, type CopyRules } from "./copy-entry.ts";
import { EntryWriter, FramesInMemory } from "./entry-writer.ts";
import type { EntryWriterState } from "./entry-writer.ts";
import { type Pace, type ProvenFile, Replacement, type ReplacementSetup } from "./replacement.ts";
import { removedIn } from "./table-excerpt.ts";

/**
 * Which removed records a rewrite drops. `forgotten` drops only those that may still contain erased data (see
 * `CopyRules.dropsOnlyForgotten`). Erasures are applied in all three modes.
 */
export type Dropping = "all" | "forgotten" | "none";

export interface RewriteSetup extends Pick<
  ReplacementSetup,
  "options" | "owner" | "sortedChunkBytes"
> {
  readonly removed: RemovalRules;
  readonly drops: Dropping;
  readonly pace: Pace;
  readonly logStartIndex: number;
}

/**
 * Writes a sealed segment without its removed and erased records into a second file, and passes that to `install`.
 * Each entry keeps its index, term, offsets and time. Returns false if needed entries are damaged, after recording that in the
 * segment, so that they are repaired.
 */
export function rewrite(
  segment: Segment,
  setup: RewriteSetup,
  install: (file: ProvenFile) => Promise<boolean>,
): Promise<boolean> {
  const rules = rulesOf(setup.removed, setup.drops);
  return Replacement.with(segment, { ...setup, purpose: "rewrite", rules }, async (file) => {
    if (await copy(segment, file, setup)) return install(await file.proveWhole(segment.end));
    const { damage } = await segment.scan({ signal: setup.pace.signal });
    segment.noteDamage(damage);
    if (blocksRewrite(segment, setup.logStartIndex)) return false;
    throw damagedFile(segment.path("log"), "returned damaged data once, but is intact when reread");
  });
}

function rulesOf(removed: RemovalRules, drops: Dropping): CopyRules {
  const { erasures } = removed.topics;
  const dropping = drops !== "none" && { removed, dropsOnlyForgotten: drops === "forgotten" };
  return { ...dropping, erasures, requiredErasures: erasures };
}

/** Copies the segment into the file, and returns whether all entries were copied. */
async function copy(segment: Segment, file: Replacement, setup: RewriteSetup): Promise<boolean> {
  const { removed, drops, pace, logStartIndex } = setup;
  const { sizeBytes } = segment;
  const { salt } = segment.head;
  const { writer } = file;
  const chunks = new Chunks(pace.jobs);
  const step = async (position: number, cursor: Cursor): Promise<ScanResult> => {
    const start = { sizeBytes, salt, position, cursor };
    const wanted = { from: cursor.index, to: Infinity };
    const bytesMax = pace.stepBytes();
    await segment.withFile((old) => chunks.load(old, start, bytesMax));
    const survey = await chunks.run(surveyChunk, (bytes) => ({ bytes, start, wanted }));
    if (survey.result === undefined) {
      // The chunk failed verification, so fall back to a scan that can read past damage.
      const found: (Entry | DamagedRange)[] = [];
      const add = (each: Entry | DamagedRange): void => void found.push(each);
      const scan = { position, cursor, bytesMax, chunkBytes: limits.replacementStepBytes };
      const result = await segment.scan({ ...scan, onEntry: add, onDamage: add });
      if (blocksRewrite(segment, logStartIndex, result.damage)) return result;
      for (const each of found) {
        if ("payload" in each) file.copy(each);
        else if (each.toIndex >= each.fromIndex) await omit(file, each);
      }
      return result;
    }
    const taskOf = (): RewriteTask => ({ salt, drops, writer: writer.save() });
    const copied = await copyChunk(chunks, survey, { job: rewriteChunk, taskOf, removed, file });
    writer.restore(copied.writer);
    return survey.result;
  };
  let result: ScanResult | undefined;
  while (result?.isDone !== true) {
    const position = result?.endPosition ?? 0;
    const { writtenBytes } = file;
    result = await step(position, result?.cursor ?? segment.start);
    if (blocksRewrite(segment, logStartIndex, result.damage)) return false;
    await writer.flush();
    await pace.pause(result.endPosition - position, file.writtenBytes - writtenBytes);
  }
  await writer.end();
  return true;
}

/** Ends the entries that were copied so far, and continues after a damaged range. */
async function omit(file: Replacement, { toIndex, toOffset }: DamagedRange): Promise<void> {
  const { writer } = file;
  await writer.end();
  const cursor = { ...writer.cursor, index: toIndex + 1, offset: toOffset };
  await file.omit(writer.cursor, cursor);
  writer.restore({ ...writer.save(), cursor });
}

export interface RewriteTask {
  readonly salt: Uint8Array;
  readonly drops: Dropping;
  readonly writer: EntryWriterState;
}

/**
 * The job that rewrites one chunk of a segment. It returns the bytes to append to the new file, and the writer state
 * for the next chunk.
 */
export const rewriteChunk: Job<ChunkToCopy<RewriteTask>, Chunk & Pick<RewriteTask, "writer">> = {
  name: "log.rewrite-chunk",
  async run(chunk) {
    const { salt, drops, writer: state } = chunk.task;
    const frames = new FramesInMemory(salt);
    const writer = new EntryWriter(frames, state.cursor);
    writer.restore(state);
    const rules = rulesOf(removedIn(chunk.excerpt), drops);
    for await (const entries of groupsIn(chunk)) {
      for (const entry of entries) writer.take(entry, copyEntry(entry, rules));
      await writer.flush();
    }
    return { writer: writer.save(), bytes: frames.over(chunk.bytes) };
  },
};
