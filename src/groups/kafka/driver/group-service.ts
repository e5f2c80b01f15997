import { assert, ProglogError } from "#base";
import { failureOf } from "#server/service";
import type { GroupTable } from "#groups/kafka/core";
import type { Coordinator } from "./coordinator.ts";
import { notCoordinating } from "./errors.ts";

/** A coordinator that has read the stored groups. */
export interface LoadedGroups {
  readonly coordinator: Coordinator;
  readonly table: GroupTable;
}

/**
 * Owns a server's `Coordinator`. A server without a Kafka port does not keep one running: members could not send it
 * heartbeats, so it would expire their sessions. Such a server opens a temporary coordinator for each call of `use`.
 */
export class GroupService {
  readonly #open: () => Coordinator;
  #running: Coordinator | undefined;
  #borrowed: { readonly coordinator: Coordinator; users: number } | undefined;

  constructor(open: () => Coordinator) {
    this.#open = open;
  }

  /** The coordinator for Kafka's clients; undefined without a Kafka port. */
  get running(): Coordinator | undefined {
    return this.#running;
  }

  /**
   * Starts a permanent coordinator, which is active whenever this server is the leader. Do not call this on a server
   * that Kafka clients cannot connect to: the coordinator would receive no heartbeats, and expire all members'
   * sessions.
   */
  start(): Coordinator {
    assert(this.#running === undefined, "the coordinator starts once");
    this.#running = this.#open();
    return this.#running;
  }

  /**
   * Runs `work` with a coordinator that has loaded the groups. Rejects with `NOT_LEADER` if this server is not the
   * leader.
   */
  async use<Result>(work: (groups: LoadedGroups) => Promise<Result>): Promise<Result> {
    if (this.#running !== undefined) return work(await loaded(this.#running));
    const borrowed = (this.#borrowed ??= { coordinator: this.#open(), users: 0 });
    borrowed.users += 1;
    try {
      return await work(await loaded(borrowed.coordinator));
    } finally {
      borrowed.users -= 1;
      if (borrowed.users === 0) {
        this.#borrowed = undefined;
        borrowed.coordinator.close();
      }
    }
  }

  /**
   * Whether a Kafka group has this name. A new native consumer group reserves its name before this check, so that a
   * Kafka group cannot take the name right after the check. Rejects with `NOT_LEADER` if this server is not the leader.
   */
  isKafkaGroup(name: string): Promise<boolean> {
    return this.use(async ({ coordinator, table }) => {
      // Committing a transaction that contains offsets for this group name can create the group. So treat the name as
      // taken while such a transaction is open.
      const pending = await coordinator.transactions.pendingIn(new Set([name]));
      if (coordinator.table !== table) throw notCoordinating();
      return pending.size > 0 || coordinator.has(name);
    });
  }

  /** Resolves when the running coordinator has read the groups, or has failed to. */
  async loaded(): Promise<void> {
    if (this.#running !== undefined) await loaded(this.#running).catch(failureOf);
  }

  /**
   * Returns the name of any group whose committed offset in the partition is below `offset`. Always returns undefined
   * on a server without a Kafka port, because groups cannot make progress there.
   */
  behind(
    of: { readonly topicId: number; readonly partition: number },
    offset: number,
  ): string | undefined {
    const table = this.#running?.table;
    for (const name of table?.groupIdsIn(of.topicId) ?? []) {
      const committed = table?.offset(name, of)?.offset ?? -1;
      if (committed >= 0 && committed < offset) return name;
    }
    return undefined;
  }

  /** The offsets that groups have committed in the partition. */
  committedIn(of: { readonly topicId: number; readonly partition: number }): number[] {
    const table = this.#running?.table;
    if (table === undefined) return [];
    return [...table.groupIdsIn(of.topicId)].flatMap((name) => {
      const offset = table.offset(name, of)?.offset ?? -1;
      return offset < 0 ? [] : offset;
    });
  }

  /** See `Coordinator.rewrite`. Resolves with false if this server cannot coordinate now. */
  async rewrite(): Promise<boolean> {
    try {
      return await this.use(({ coordinator }) => coordinator.rewrite());
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      return false;
    }
  }

  /** Closes the permanent coordinator, if any. Requests that are waiting for other group members are rejected. */
  close(): void {
    this.#running?.close();
  }
}

async function loaded(coordinator: Coordinator): Promise<LoadedGroups> {
  return { coordinator, table: await coordinator.loaded() };
}
