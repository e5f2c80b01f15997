/**
 * The work on the records of a round. A job gets the progress so far and some batches, and returns the new progress. So
 * a round can run each job in any thread, or in steps on the event loop.
 */
import { batchBaseOffset, isCompressed } from "#base";
import type { ErrorCode, Job } from "#base";
import type { TopicPart } from "#storage/log";
import type { CopyAppend } from "../appends/compaction-rules.ts";
import { Bitmap } from "./bitmap.ts";
import type { BitmapState } from "./bitmap.ts";
import { CopyEntries } from "./copy-entries.ts";
import type { CopyEntryRules } from "./copy-entries.ts";
import { Copying } from "./copying.ts";
import type { CopyingRules, CopyingState, Source } from "./copying.ts";
import { Marking } from "./marking.ts";
import type { MarkingRules, MarkingState } from "./marking.ts";
import type { CompactionCodecs } from "./options.ts";
import { WITHOUT_PAUSES } from "./pace.ts";
import type { Steps } from "./pace.ts";
import { takeSource } from "./source-buffer.ts";
import type { SourceBuffer } from "./source-buffer.ts";
import { BATCH_WORK_BYTES, isUndecodable, Opener } from "./sources.ts";

export interface RoundJobInput {
  readonly sources: SourceBuffer;
  /** The job leaves the other batches in `sources` when it has decompressed so much. This bounds its time and output. */
  readonly inflatedBytesMax: number;
}

export interface RoundJobOutput {
  readonly sources: SourceBuffer;
  /** The size of the last decompressed batch. */
  readonly openedBytes: number;
}

export interface RoundJob<Input extends RoundJobInput, Output extends RoundJobOutput> {
  readonly name: string;
  run(input: Input, codecs: CompactionCodecs | undefined, steps: Steps): Promise<Output>;
}

export interface MarkInput extends RoundJobInput {
  readonly rules: MarkingRules;
  readonly state: MarkingState;
  /** Whether the copy can have large records. */
  readonly mayBeLarge: boolean;
}

export interface MarkOutput extends RoundJobOutput {
  readonly state: MarkingState;
  /** The batch at which it has stopped. This is no exception, so that the state returns to the round to be freed. */
  readonly undecodable?: {
    readonly offset: number;
    readonly code: ErrorCode;
    readonly message: string;
  };
}

export const MARK: RoundJob<MarkInput, MarkOutput> = {
  name: "compaction.mark",
  async run({ sources, inflatedBytesMax, rules, state, mayBeLarge }, codecs, steps) {
    const marking = new Marking(rules, state);
    const opener = new Opener(codecs, steps);
    while (opener.inflatedBytes < inflatedBytesMax) {
      const source = takeSource(sources);
      if (source === undefined) break;
      const { batch, firstRecord } = source;
      try {
        if (isCompressed(batch)) await opener.inflate(batch);
        if (isCompressed(batch) && state.tally.passes === 1)
          await opener.checkSizes(batch, mayBeLarge);
        opener.cursor.open(batch);
        steps.count(BATCH_WORK_BYTES);
        for (const work = marking.take(opener.cursor, firstRecord); !steps.advance(work);)
          await steps.pause();
      } catch (error) {
        if (!isUndecodable(error)) throw error;
        const { code, message } = error;
        const undecodable = { offset: batchBaseOffset(batch), code, message };
        return { sources, openedBytes: 0, state, undecodable };
      }
    }
    return { sources, openedBytes: opener.usedBytes, state };
  },
};

/** Undefined before the first job. */
export type CopyProgress =
  { readonly copying: CopyingState; readonly parts: readonly TopicPart[] } | undefined;

export interface CopyInput extends RoundJobInput {
  readonly rules: CopyingRules & CopyEntryRules;
  readonly removed: BitmapState;
  readonly progress: CopyProgress;
  /** Given if no batch follows those in `sources`. `last` is the batch that ends at `offset`. */
  readonly end: { readonly offset: number; readonly last: Source } | undefined;
}

export interface CopyOutput extends RoundJobOutput {
  readonly removed: BitmapState;
  readonly progress: NonNullable<CopyProgress>;
  readonly entries: readonly CopyAppend[];
}

export const COPY: RoundJob<CopyInput, CopyOutput> = {
  name: "compaction.copy",
  async run({ sources, inflatedBytesMax, rules, removed, progress, end }, codecs, steps) {
    const copying = new Copying(rules, new Bitmap(removed), progress?.copying);
    const entries = new CopyEntries(rules, codecs, progress?.parts ?? []);
    const opener = new Opener(codecs, steps);
    while (opener.inflatedBytes < inflatedBytesMax) {
      const source = takeSource(sources);
      if (source === undefined) break;
      const { batch, firstRecord, appendedAt } = source;
      if (isCompressed(batch)) await opener.inflate(batch);
      const { leaderEpoch, attributes } = opener.cursor.open(batch);
      steps.count(BATCH_WORK_BYTES);
      const from = { leaderEpoch, attributes, appendedAt };
      const work = copying.take(opener.cursor, firstRecord, from);
      for (let isDone = false; !isDone;) {
        isDone = steps.advance(work);
        if (copying.hasFinished) await entries.add(copying.takeFinished());
        if (steps.isDue) await steps.pause();
      }
    }
    if (end !== undefined && sources.end === 0) {
      copying.finish(end.offset, end.last);
      await entries.add(copying.takeFinished());
      entries.finish();
    }
    return {
      sources,
      openedBytes: opener.usedBytes,
      removed,
      progress: { copying: copying.state, parts: entries.unfinished },
      entries: entries.finished,
    };
  },
};

/** The form for a thread. */
export function inThread<Input extends RoundJobInput, Output extends RoundJobOutput>(
  job: RoundJob<Input, Output>,
  codecs: CompactionCodecs | undefined,
): Job<Input, Output> {
  return { name: job.name, run: (input) => job.run(input, codecs, WITHOUT_PAUSES) };
}

/** For the list of a pool. The codecs must be those in the options of compaction. */
export function compactionJobs(codecs: CompactionCodecs): Job<never, unknown>[] {
  return [inThread(MARK, codecs), inThread(COPY, codecs)];
}
