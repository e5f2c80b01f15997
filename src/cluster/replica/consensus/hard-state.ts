import { type Configuration, membersOf } from "#base";
import type { HardState, Log } from "#storage/log";

type Kept = Omit<HardState, "installing">;

/**
 * Writes `raft.state`, which both the persister (votes) and the applier (configurations) change.
 * Each change is merged into the last requested state, so that neither overwrites the other's
 * fields.
 */
export class HardStateKeeper {
  readonly #log: Pick<Log, "hardState" | "saveHardState">;
  #wanted: Kept;
  #last: Promise<void> = Promise.resolve();

  constructor(log: Pick<Log, "hardState" | "saveHardState">) {
    this.#log = log;
    this.#wanted = log.hardState;
  }

  /** The state after all pending saves. */
  get wanted(): Kept {
    return this.#wanted;
  }

  /** Whether a configuration is known. */
  isConfigured(): boolean {
    const { configurationIndex, configuration } = this.#wanted;
    return configurationIndex > 0 || membersOf(configuration).length > 0;
  }

  /** Resolves when this change and all earlier ones are durable. */
  save(change: Partial<Kept>): Promise<void> {
    this.#wanted = Object.assign({}, this.#wanted, change);
    this.#last = this.#log.saveHardState(this.#wanted);
    return this.#last;
  }

  saveConfiguration(configurationIndex: number, configuration: Configuration): Promise<void> {
    return this.save({ configurationIndex, configuration });
  }

  /**
   * Reloads the hard state from the log. Call this after a snapshot was installed, because the installation writes
   * `raft.state` without going through this class.
   */
  reload(): void {
    this.#wanted = this.#log.hardState;
  }

  /** Resolves when no save is running. */
  async idle(): Promise<void> {
    await this.#last.catch(() => undefined);
  }
}
