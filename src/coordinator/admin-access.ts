import type { GroupTable } from "../groups/index.ts";
import type { Coordinator } from "./coordinator.ts";
import { notCoordinating } from "./admin-errors.ts";

export interface GroupAccessOptions {
  /** The coordinator for Kafka's clients; undefined without a Kafka port. */
  readonly running: () => Coordinator | undefined;
  /** Creates one that no client uses. */
  readonly open: () => Coordinator;
}

/** A coordinator that has read the stored groups. */
export interface LoadedGroups {
  readonly coordinator: Coordinator;
  readonly table: GroupTable;
}

/**
 * Gives commands of operators a coordinator. A server without a Kafka port has none, because the
 * sessions of members would end there without their fault. It gets one for the time of a command.
 */
export class GroupAccess {
  readonly #options: GroupAccessOptions;
  #borrowed: { readonly coordinator: Coordinator; users: number } | undefined;

  constructor(options: GroupAccessOptions) {
    this.#options = options;
  }

  get hasPort(): boolean {
    return this.#options.running() !== undefined;
  }

  /** Rejects with `NOT_LEADER` if this server does not lead. */
  async use<Answer>(work: (groups: LoadedGroups) => Promise<Answer>): Promise<Answer> {
    const running = this.#options.running();
    if (running !== undefined) return work(await loaded(running));
    const borrowed = (this.#borrowed ??= { coordinator: this.#options.open(), users: 0 });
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
}

async function loaded(coordinator: Coordinator): Promise<LoadedGroups> {
  const table = await coordinator.loaded();
  if (table === undefined) throw notCoordinating();
  return { coordinator, table };
}
