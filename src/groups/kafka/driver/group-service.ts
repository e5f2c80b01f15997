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
 * Owns the coordinator of a server. A server without a Kafka port has none, because the sessions of members would
 * expire there for lack of heartbeats. It opens a temporary coordinator for each `use`.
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

  /** Coordinates from now on whenever this server leads. Call it only if members can reach this server. */
  start(): Coordinator {
    assert(this.#running === undefined, "the coordinator starts once");
    this.#running = this.#open();
    return this.#running;
  }

  /** Rejects with `NOT_LEADER` if this server does not lead. */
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
   * Whether a Kafka group has this name. Native consumers reserve the name in their own table before calling this, so
   * the two kinds of group cannot both take it. Rejects with `NOT_LEADER`.
   */
  isKafkaGroup(name: string): Promise<boolean> {
    return this.use(async ({ coordinator, table }) => {
      // Pending offsets count too, because committing their transaction can create the group.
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
   * Names a group whose committed offset in the partition is below `offset`. Without a Kafka port, groups cannot
   * advance, so they are all ignored.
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

  /** See `Coordinator.rewrite`. Resolves with false if this server cannot coordinate now. */
  async rewrite(): Promise<boolean> {
    try {
      return await this.use(({ coordinator }) => coordinator.rewrite());
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      return false;
    }
  }

  /** Rejects the requests that wait for other members, and stops coordinating. */
  close(): void {
    this.#running?.close();
  }
}

async function loaded(coordinator: Coordinator): Promise<LoadedGroups> {
  return { coordinator, table: await coordinator.loaded() };
}
