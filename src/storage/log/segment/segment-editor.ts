/**
 * Serialises changes to a log's segments. An *edit* is any change to the segment list, or to the files of a sealed
 * segment. Edits run one at a time, so a slow edit would delay the next segment roll, and with it appends. A task
 * therefore does its slow work in a temporary file before it starts its edit.
 *
 * The part of an edit that affects readers is a *swap*, which replaces input segments with output segments:
 *
 * 1. Other tasks that own the inputs are cancelled, and running reads of the inputs fail. The swap waits for neither,
 *    only for an index file write that is in progress.
 * 2. `Swap.steps` changes the files. An error stops the log, and recovery completes or undoes the change on restart.
 * 3. The outputs replace the inputs in the list, and the log's state in memory is updated.
 * 4. The readers retry (`retryAfterEdits`).
 *
 * Lock order: an edit of the active segment takes `Appender.exclusively` first. No edit waits for the appender.
 */
import { hasCode, type ProglogError } from "#base";
import type { Disk } from "../disk/disk.ts";
import type { SegmentOwners } from "./owners.ts";
import { SegmentChanged, type SwapProgress } from "./segment-changed.ts";
import type { Expectation, SegmentList } from "./segment-list.ts";
import type { Segment } from "./segment.ts";

/**
 * Appends or Raft wait for these edits, so they go to the front of the queue. `marker` installs a prefix marker (a Raft
 * snapshot), and `piece` installs a sparse snapshot.
 */
const URGENT_KINDS = ["roll", "truncation", "marker", "piece"] as const;
/** A `metadata` edit changes only indexes, fences, `.side` files or `cold.list`. Entries keep their file positions. */
const BACKGROUND_KINDS = ["deletion", "rewrite", "merge", "move", "repair", "metadata"] as const;

export type EditKind = (typeof URGENT_KINDS)[number] | (typeof BACKGROUND_KINDS)[number];
export const EDIT_KINDS: readonly EditKind[] = [...URGENT_KINDS, ...BACKGROUND_KINDS];

export interface Edit {
  readonly kind: EditKind;
  /** A precondition that is checked just before the edit runs. If it is false, the edit fails with `SegmentChanged`. */
  readonly expects?: Expectation;
}

export interface Swap {
  /** The consecutive segments whose files change. If empty, the outputs are added at the end of the list. */
  readonly inputs: readonly Segment[];
  /**
   * The segments that replace `inputs` in the list. If omitted, the inputs stay in the list, and only their files
   * change.
   */
  readonly outputs?: readonly Segment[];
  readonly steps?: () => Promise<void>;
  /** True if an error from `steps`, other than `STORAGE_FAILED`, means that nothing has changed. */
  readonly isAtomic?: boolean;
  /**
   * Updates the log's in-memory state, starting in the same tick in which the segment list changes. It may scan the
   * output segments, but not through `Segment.reading`, which rejects until the swap has ended.
   */
  readonly publish?: (() => Promise<void>) | undefined;
}

export type RunSwap = (swap: Swap) => Promise<void>;

export interface SegmentEditorDeps {
  readonly disk: Disk;
  readonly segments: SegmentList;
  readonly owners: SegmentOwners;
  /** Set once the log has stopped or is closed. No file may change after that. */
  readonly failure: () => ProglogError | undefined;
  readonly fail: (what: string, cause: unknown) => ProglogError;
}

export class SegmentEditor {
  readonly #deps: SegmentEditorDeps;
  /** The queued edits. The queue is bounded, because each task of the log has at most one edit in it. */
  readonly #waiting: (() => void)[] = [];
  #isBusy = false;

  constructor(deps: SegmentEditorDeps) {
    this.#deps = deps;
  }

  /**
   * Runs `work` while no other edit runs. If `work` throws outside its call of `swap`, only this edit fails, unless the
   * error is `STORAGE_FAILED`, which stops the whole log.
   */
  async apply<T>(edit: Edit, work: (swap: RunSwap) => Promise<T>): Promise<T> {
    const isUrgent = URGENT_KINDS.some((kind) => kind === edit.kind);
    const endExpediting = isUrgent && this.#isBusy ? this.#deps.disk.expedite?.() : undefined;
    await this.#enter(isUrgent);
    endExpediting?.();
    try {
      const failure = this.#deps.failure();
      if (failure !== undefined) throw failure;
      if (edit.expects?.holds() === false) throw new SegmentChanged();
      return await work((swap) => this.#swap(edit, swap));
    } catch (error) {
      throw hasCode(error, "STORAGE_FAILED") ? this.#fail(edit, error) : error;
    } finally {
      this.#leave();
    }
  }

  /** Resolves when all currently queued edits have finished. */
  async settled(): Promise<void> {
    await this.#enter(false);
    this.#leave();
  }

  async #swap(edit: Edit, swap: Swap): Promise<void> {
    const { segments, owners } = this.#deps;
    const { inputs, outputs = inputs } = swap;
    let onEnded = (): void => undefined;
    const ended = new Promise<void>((resolve) => (onEnded = resolve));
    const progress: SwapProgress = { phase: "steps", isDeletion: edit.kind === "deletion", ended };
    const staying = new Set(outputs);
    owners.cancel(
      (owner) => owner !== edit.expects && owner.segments.some((each) => inputs.includes(each)),
    );
    try {
      await Promise.all(inputs.map((each) => each.beginSwap(progress, !staying.has(each))));
      await swap.steps?.();
      segments.replace(inputs, outputs);
      for (const each of [...inputs, ...outputs]) each.endSteps(progress, !staying.has(each));
      progress.phase = "publishing";
      await swap.publish?.();
    } catch (error) {
      const isUnchanged =
        swap.isAtomic === true && progress.phase === "steps" && !hasCode(error, "STORAGE_FAILED");
      if (isUnchanged) for (const each of inputs) each.endSteps(progress, false);
      else progress.failure = this.#fail(edit, error);
      throw progress.failure ?? error;
    } finally {
      if (progress.failure === undefined) progress.phase = "ended";
      onEnded();
    }
    for (const each of outputs) if (!each.isCold) segments.markIndexesUsed(each);
  }

  #fail({ kind }: Edit, error: unknown): ProglogError {
    return this.#deps.fail(`changing the log's segments (${kind}) failed`, error);
  }

  #enter(isUrgent: boolean): Promise<void> {
    return new Promise((resolve) => {
      if (!this.#isBusy) resolve();
      else if (isUrgent) this.#waiting.unshift(resolve);
      else this.#waiting.push(resolve);
      this.#isBusy = true;
    });
  }

  #leave(): void {
    this.#isBusy = this.#waiting.length > 0;
    this.#waiting.shift()?.();
  }
}
