import { decodeLogStart, ENTRY_TYPE } from "#storage/log";
import type { LogStart } from "#storage/log";
import { decodeConfigurationEntry, resultOf } from "#cluster/raft";
import type { ConfigurationChange, Entry, Raft, StorageApply } from "#cluster/raft";
import type { HardStateKeeper } from "./hard-state.ts";
import type { Trimmer } from "./trimmer.ts";

export interface ApplierDeps {
  readonly hard: HardStateKeeper;
  readonly trimmer: Trimmer;
  readonly core: () => Raft;
  /** Called after each task, when all its entries are applied. */
  readonly onApplied: (task: StorageApply) => void;
  /** Called after a configuration change. */
  readonly onConfiguration: () => void;
  /** Called after an asynchronous configuration change: the core may have more work. */
  readonly onWaited: () => void;
  readonly onFailed: (error: unknown) => void;
}

/**
 * Applies committed entries. Entries with records need no work, because clients read them directly from the log. A
 * membership change is made durable and then passed to the Raft core. A new log start is passed to `Trimmer`, which
 * deletes the segments before it.
 */
export class Applier {
  readonly #deps: ApplierDeps;
  #tasks: StorageApply[] = [];
  /** How many entries of `#tasks[0]` have been applied. */
  #done = 0;
  /** The latest log start set by the entries of `#tasks[0]` that have been applied. */
  #start: LogStart | undefined;
  #waiting = false;
  #life = 0;

  constructor(deps: ApplierDeps) {
    this.#deps = deps;
  }

  get isIdle(): boolean {
    return this.#tasks.length === 0;
  }

  submit(task: StorageApply): void {
    this.#tasks.push(task);
    if (!this.#waiting) this.#pump();
  }

  /** Drops all tasks, because the core that created them was replaced. */
  restart(): void {
    this.#life++;
    this.#tasks = [];
    this.#done = 0;
    this.#start = undefined;
    this.#waiting = false;
  }

  #pump(): void {
    for (let task = this.#tasks[0]; task !== undefined; task = this.#tasks[0]) {
      while (this.#done < task.entries.length) {
        const entry = task.entries[this.#done] as Entry;
        if (entry.type === ENTRY_TYPE.configuration && this.#isNew(entry)) {
          void this.#applyConfiguration(entry);
          return;
        }
        if (entry.type === ENTRY_TYPE.logStart) this.#start = decodeLogStart(entry.payload);
        this.#done++;
      }
      this.#tasks.shift();
      this.#done = 0;
      this.#deps.onApplied(task);
      this.#startLog();
    }
  }

  /**
   * If the task contained a new log start, starts to delete the entries before it. This must run after `onApplied`,
   * which advances the commit index that readers see. Otherwise, entries above that commit index could be deleted.
   */
  #startLog(): void {
    const start = this.#start;
    this.#start = undefined;
    if (start !== undefined) this.#deps.trimmer.start(start);
  }

  #isNew(entry: Entry): boolean {
    return entry.index > this.#deps.core().configurationIndex;
  }

  /**
   * Makes the configuration durable before the core uses it, so that a restart cannot return to an
   * older one.
   */
  async #applyConfiguration({ index, payload }: Entry): Promise<void> {
    const life = this.#life;
    this.#waiting = true;
    const core = this.#deps.core();
    let change: ConfigurationChange;
    try {
      change = decodeConfigurationEntry(payload);
      await this.#deps.hard.saveConfiguration(index, resultOf(core.configuration, change));
    } catch (error) {
      this.#deps.onFailed(error);
      return;
    }
    if (life !== this.#life) return;
    core.applyConfiguration(index, change);
    this.#waiting = false;
    this.#done++;
    this.#deps.onConfiguration();
    this.#pump();
    this.#deps.onWaited();
  }
}
