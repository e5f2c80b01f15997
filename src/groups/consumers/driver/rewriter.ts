import { Deferred } from "#base";
import type { Dispatcher } from "#groups/consumers/core";
import * as limits from "./limits.ts";
import type { Dependencies } from "./options.ts";
import type { StateLog } from "./state-log.ts";

interface Rewrite {
  readonly steps: Generator<void, void>;
  /** The offset of the state record that holds the rewrite's first step. */
  from: number | undefined;
  isWritten: boolean;
  readonly isDeleted: Deferred<boolean>;
}

/**
 * Writes all values of the state again, a part in each entry, and then deletes the older records. So the
 * next leader has little to read, and the state needs no old segment.
 */
export class StateRewriter {
  readonly #core: Dispatcher;
  readonly #log: StateLog;
  readonly #deps: Dependencies;
  #running: Rewrite | undefined;

  constructor(core: Dispatcher, log: StateLog, deps: Dependencies) {
    this.#core = core;
    this.#log = log;
    this.#deps = deps;
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  /** Resolves with whether the older records were deleted. If not, the next rewrite deletes them. */
  start(): Promise<boolean> {
    this.#running ??= {
      steps: this.#core.rewrite(),
      from: undefined,
      isWritten: false,
      isDeleted: new Deferred(),
    };
    return this.#running.isDeleted.promise;
  }

  /**
   * Adds the next part of the rewrite to the entry. While `isRunning`, the entry must be written even if it is empty.
   */
  step(): void {
    const running = this.#running;
    if (running === undefined) return;
    running.from ??= this.#log.next;
    running.isWritten = running.steps.next().done === true;
  }

  afterCommit(): void {
    const running = this.#running;
    if (running?.isWritten === true && running.from !== undefined) {
      this.#running = undefined;
      this.#log.growth.reset();
      const deleted = this.#deps.deleteBefore(running.from);
      running.isDeleted.resolve(deleted.then(() => true).catch(() => false));
    }
    const { groupQuota, partitionQuota, context } = this.#core;
    const values = groupQuota.total + partitionQuota.total + context.lanes.total;
    if (this.#log.growth.isRewriteDue(values * limits.storedValueBytes)) void this.start();
  }

  close(): void {
    this.#running?.isDeleted.resolve(false);
    this.#running = undefined;
  }
}
