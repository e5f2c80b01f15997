import { CONSUMERS_TOPIC, Deferred, detach } from "#base";
import type { Dispatcher } from "#groups/consumers/core";
import * as limits from "./limits.ts";
import type { Dependencies } from "./options.ts";
import type { StateLog } from "./state-log.ts";
import { dropChanges, rewrite } from "#groups/consumers/core";

interface Rewrite {
  readonly steps: Generator<void, void>;
  /** The offset in the state topic at which the rewrite begins. Records below it are deleted afterwards. */
  from: number | undefined;
  isWritten: boolean;
  readonly isDeleted: Deferred<boolean>;
}

/**
 * Compacts the consumer state topic: appends a full copy of the current state, spread over several entries, and then
 * deletes all older records. The next leader then has little to replay, and the state no longer depends on old
 * segments.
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

  /**
   * Starts a rewrite, unless one is running. Resolves with true once the records that it supersedes are deleted. If it
   * resolves with false, those records remain until the next rewrite.
   */
  start(): Promise<boolean> {
    this.#running ??= {
      steps: rewrite(this.#core.context),
      from: undefined,
      isWritten: false,
      isDeleted: new Deferred(),
    };
    return this.#running.isDeleted.promise;
  }

  /**
   * Adds the next part of the state to the entry being built. While `isRunning` is true, the caller must append that
   * entry even if it is empty, because the rewrite only finishes in `afterCommit`.
   */
  step(): void {
    const running = this.#running;
    if (running === undefined) return;
    if (running.from === undefined && this.#log.isMigrating) {
      dropChanges(this.#core.context);
      this.#core.context.changes.marks = ["restart"];
    }
    running.from ??= this.#log.next;
    // The errors of migrated jobs come first, because the migration is complete with the last step.
    if (this.#log.isMigrating && this.#core.context.table.errors.size > 0) return;
    running.isWritten = running.steps.next().done === true;
    if (running.isWritten && this.#log.isMigrating) {
      (this.#core.context.changes.marks ??= []).push("migrated");
    }
  }

  afterCommit(): void {
    const running = this.#running;
    if (running?.isWritten === true && running.from !== undefined) {
      this.#running = undefined;
      this.#log.isMigrating = false;
      this.#log.growth.reset();
      const deleted = this.#deps.deleteBefore(running.from, CONSUMERS_TOPIC);
      running.isDeleted.resolve(deleted.then(() => true).catch(() => false));
    }
    const { groupShares, partitionShares, context } = this.#core;
    const values = groupShares.total + partitionShares.total + context.lanes.total;
    const bytes =
      values * limits.storedValueBytes +
      context.table.rows.size * limits.storedRowBytes +
      context.spans.total * limits.storedSpanBytes;
    if (this.#log.growth.isRewriteDue(bytes)) detach(this.start());
  }

  close(): void {
    this.#running?.isDeleted.resolve(false);
    this.#running = undefined;
  }
}
