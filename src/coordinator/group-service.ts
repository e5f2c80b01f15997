import { assert, ProglogError } from "../base/index.ts";
import type { GroupControl } from "../service/index.ts";
import { GroupAccess } from "./admin-access.ts";
import { notCoordinating } from "./admin-errors.ts";
import { GroupAdmin } from "./admin.ts";
import { Coordinator } from "./coordinator.ts";
import type { CoordinatorOptions } from "./coordinator.ts";
import { GroupMetrics } from "./metrics.ts";
import type { DecodeAssignment } from "./progress.ts";

export interface GroupServiceOptions extends CoordinatorOptions {
  readonly decodeAssignment: DecodeAssignment;
}

/** The consumer groups of a server: the coordinator for their members, the commands of operators, and the metrics. */
export class GroupService {
  /** Answers the commands of operators, also without `start`. */
  readonly admin: GroupControl;
  readonly #options: GroupServiceOptions;
  readonly #access: GroupAccess;
  readonly #metrics: GroupMetrics;
  #coordinator: Coordinator | undefined;

  constructor(options: GroupServiceOptions) {
    this.#options = options;
    const { topics, consumers, observer, decodeAssignment } = options;
    this.#access = new GroupAccess({
      running: () => this.#coordinator,
      open: () => new Coordinator(options),
    });
    this.admin = new GroupAdmin({ topics, consumers, decodeAssignment, kafka: this.#access });
    const table = () => this.#coordinator?.table;
    this.#metrics = new GroupMetrics({ topics, consumers, observer, decodeAssignment, table });
  }

  /** Coordinates from now on whenever this server leads. Call it only if members can reach this server. */
  start(): Coordinator {
    assert(this.#coordinator === undefined, "the coordinator starts once");
    this.#coordinator = new Coordinator(this.#options);
    return this.#coordinator;
  }

  /**
   * Whether Kafka's clients have the name. Consumers reserve it in their table before they ask, so the two
   * cannot both take it. Rejects with `NOT_LEADER`.
   */
  isKafkaGroup(name: string): Promise<boolean> {
    return this.#access.use(async ({ coordinator, table }) => {
      // The commit of a transaction can create a group.
      const pending = await coordinator.transactions.pendingIn(new Set([name]));
      if (coordinator.table !== table) throw notCoordinating();
      return pending.size > 0 || coordinator.has(name);
    });
  }

  /** See `Coordinator.rewrite`. Resolves with false if this server cannot coordinate now. */
  async rewrite(): Promise<boolean> {
    try {
      return await this.#access.use(({ coordinator }) => coordinator.rewrite());
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      return false;
    }
  }

  updateMetrics(): Promise<void> {
    this.#coordinator?.updateUsage();
    return this.#metrics.update();
  }

  /** Answers the requests that wait for other members, and coordinates no more. */
  close(): void {
    this.#coordinator?.close();
  }
}
