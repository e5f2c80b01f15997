import { below, type Random } from "../../src/base/index.ts";
import { EPOCH, GROUP_ERROR } from "../../src/groups/kafka/core/index.ts";
import type { ConsumerHeartbeatReply } from "../../src/groups/kafka/core/index.ts";
import type { World } from "../world/index.ts";
import type { GroupChecker } from "./checker.ts";
import type { Connection } from "./connection.ts";
import type { Sent } from "./servers.ts";

export const GROUP = "orders";
export const SESSION_MS = 9_000;
const REBALANCE_MS = 7_000;
const REQUEST_MS = 5_000;
const RETRY_MS = 100;
const COMMIT_MS = 700;
/** A former leader answers heartbeats for up to this time, and its successor does not learn of them. */
const DEPOSED_MS = 1_000;

const REPEATED: readonly number[] = [
  GROUP_ERROR.coordinatorLoading,
  GROUP_ERROR.notCoordinator,
  // A supervisor would start the process again.
  GROUP_ERROR.unreleasedInstance,
];
const FENCED: readonly number[] = [
  GROUP_ERROR.unknownMember,
  GROUP_ERROR.fencedMemberEpoch,
  GROUP_ERROR.fencedInstance,
];

/** What the consumers of a run share. */
export interface Stage {
  readonly world: World;
  readonly random: Random;
  readonly checker: GroupChecker;
  readonly assignor: string;
  /** The processes that are running. */
  readonly consumers: Set<ModernConsumer>;
  /** The highest epoch in which a member has received each partition. */
  readonly grants: Map<number, number>;
  readonly counts: { processes: number; commits: number; acknowledged: number };
  revokeMsMax: number;
}

/** One process with `group.protocol=consumer`. */
export class ModernConsumer {
  readonly instanceId: string | null;
  readonly id: string;
  epoch: number = EPOCH.join;
  /** The partitions that it processes. */
  owned: readonly number[] = [];
  readonly #stage: Stage;
  readonly #connection: Connection;
  #assigned: readonly number[] = [];
  #reported: readonly number[] | undefined;
  #isRevoking = false;
  /** The coordinator may not remove it before the earlier of these times. */
  #sessionEndMs = 0;
  #revocationEndMs = 0;
  #frozenUntilMs = 0;

  constructor(stage: Stage, connection: Connection, instanceId: string | null) {
    this.#stage = stage;
    this.#connection = connection;
    this.instanceId = instanceId;
    this.id = `member${++stage.counts.processes}`;
    stage.consumers.add(this);
    this.#heartbeat();
    this.#commit();
  }

  freeze(ms: number): void {
    this.#frozenUntilMs = this.#stage.world.nowMs + ms;
  }

  kill(): void {
    this.#stage.consumers.delete(this);
  }

  close(): void {
    this.epoch = this.instanceId === null ? EPOCH.leave : EPOCH.away;
    this.#connection.call(GROUP, this.#request(), REQUEST_MS);
    this.kill();
  }

  get #isSurelyMember(): boolean {
    const endMs = Math.min(this.#sessionEndMs, this.#revocationEndMs);
    return this.#stage.world.nowMs < endMs - DEPOSED_MS;
  }

  #request(): Sent {
    const isComplete = this.#reported === undefined;
    const owned = this.owned.length === 0 ? [] : [{ topicId: 1, partitions: this.owned }];
    return {
      kind: "consumerHeartbeat",
      memberId: this.id,
      memberEpoch: this.epoch,
      instanceId: this.instanceId,
      clientId: "client",
      clientHost: "/10.0.0.1",
      rackId: null,
      pattern: null,
      rebalanceTimeoutMs: isComplete ? REBALANCE_MS : -1,
      assignor: isComplete ? this.#stage.assignor : null,
      names: isComplete ? ["orders"] : null,
      owned: this.#reported === this.owned ? null : owned,
    };
  }

  #heartbeat(): void {
    const sentAtMs = this.#stage.world.nowMs;
    this.#connection.call(GROUP, this.#request(), REQUEST_MS, (answer) => {
      this.#after(0, () => {
        const reply = answer?.body.kind === "consumerHeartbeat" ? answer.body : undefined;
        if (reply?.errorCode === GROUP_ERROR.none) this.#follow(reply, sentAtMs);
        else this.#recover(reply?.errorCode ?? GROUP_ERROR.notCoordinator);
        const isBusy = reply === undefined || this.#isRevoking || this.#reported !== this.owned;
        this.#after(isBusy ? RETRY_MS : reply.heartbeatIntervalMs, () => this.#heartbeat());
      });
    });
    this.#reported = this.owned;
  }

  #follow({ memberEpoch, assignment }: ConsumerHeartbeatReply, sentAtMs: number): void {
    this.epoch = memberEpoch;
    this.#assigned = assignment?.flatMap(({ partitions }) => partitions) ?? this.#assigned;
    const isKept = (partition: number): boolean => this.#assigned.includes(partition);
    this.#sessionEndMs = sentAtMs + SESSION_MS;
    if (this.#reported?.every(isKept) === true) this.#revocationEndMs = sentAtMs + REBALANCE_MS;
    for (const each of this.#assigned) if (!this.owned.includes(each)) this.#take(each);
    if (this.#isRevoking || this.owned.every(isKept)) return;
    this.#isRevoking = true;
    this.#after(below(this.#stage.random, this.#stage.revokeMsMax), () => {
      this.#isRevoking = false;
      this.owned = this.owned.filter(isKept);
    });
  }

  #take(partition: number): void {
    const { consumers, checker, grants } = this.#stage;
    for (const other of consumers) {
      if (other.owned.includes(partition) && other.#isSurelyMember && this.#isSurelyMember) {
        checker.report("C9", `${this.id} got partition ${partition}, which ${other.id} still has`);
      }
    }
    this.owned = [...this.owned, partition];
    grants.set(partition, Math.max(this.epoch, grants.get(partition) ?? 0));
    this.#connection.read(GROUP, partition);
  }

  #recover(errorCode: number): void {
    this.#reported = undefined;
    this.#connection.forget();
    if (REPEATED.includes(errorCode)) return;
    if (!FENCED.includes(errorCode) || this.#isSurelyMember) {
      this.#stage.checker.report("C8", `${this.id} got the error ${errorCode}`);
    }
    this.epoch = EPOCH.join;
    this.owned = [];
    this.#assigned = [];
  }

  #commit(): void {
    this.#after(COMMIT_MS, () => this.#commit());
    const { world, random, checker, counts, grants } = this.#stage;
    const partition = this.owned[below(random, this.owned.length + 1)];
    if (partition === undefined) return;
    const write = checker.offsets(GROUP, partition).write(++counts.commits, world.nowMs);
    const isOutdated = this.epoch < (grants.get(partition) ?? 0);
    const commit: Sent = {
      kind: "commit",
      version: 9,
      memberId: this.id,
      instanceId: this.instanceId,
      generationId: this.epoch,
      offsets: [{ topicId: 1, partition, offset: write.offset, leaderEpoch: -1, metadata: "" }],
    };
    this.#connection.call(GROUP, commit, REQUEST_MS, (answer) => {
      if (answer?.body.kind !== "commit" || answer.body.errorCodes[0] !== GROUP_ERROR.none) return;
      counts.acknowledged += 1;
      write.answeredAtMs = world.nowMs;
      if (isOutdated) checker.report("C5", `${this.id} committed ${partition} of its successor`);
    });
  }

  /** Runs an action later, and not while the process is frozen. */
  #after(ms: number, action: () => void): void {
    const { world, consumers } = this.#stage;
    world.after(ms, () => {
      if (!consumers.has(this)) return;
      const leftMs = this.#frozenUntilMs - world.nowMs;
      if (leftMs > 0) this.#after(leftMs, action);
      else action();
    });
  }
}
