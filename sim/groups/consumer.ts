import { below, chance, type Random } from "../../src/base/index.ts";
import { GROUP_ERROR, type GroupReply, type JoinReply } from "../../src/groups/kafka/core/index.ts";
import type { World } from "../world/index.ts";
import { decodeAssignment, encodeAssignment, type GroupChecker, type Identity } from "./checker.ts";
import type { Connection } from "./connection.ts";
import type { Answered, Sent } from "./servers.ts";

/** How a consumer is configured. */
export interface ConsumerSettings {
  readonly groupId: string;
  readonly clientId: string;
  /** The name of a static member, or null. */
  readonly instanceId: string | null;
  /** The version of JoinGroup. */
  readonly version: number;
  readonly sessionTimeoutMs: number;
  readonly rebalanceTimeoutMs: number;
  /** It keeps its partitions, and commits, until it has the next assignment (KIP-429). */
  readonly isCooperative: boolean;
}

/** Numbers that are unique in a run. */
export interface Numbers {
  plan: number;
  offset: number;
}

export const PARTITIONS = 6;

const RETRY_MS = 100;
const COMMIT_MS = 700;

/** Errors after which a client looks for the coordinator, and repeats its request. */
const AWAY: readonly number[] = [GROUP_ERROR.coordinatorLoading, GROUP_ERROR.notCoordinator];

/** One process with a consumer: it behaves as Kafka's clients do. */
export class Consumer {
  readonly settings: ConsumerSettings;
  /** Ends with the process. */
  isRunning = true;
  /** Another process with its name has taken its place. */
  isFenced = false;
  memberId = "";
  generation = -1;
  /** Undefined until there is an assignment, and for others than cooperative ones in a rebalance. */
  partitions: readonly number[] | undefined;
  commits = 0;
  acknowledged = 0;
  readonly #world: World;
  readonly #random: Random;
  readonly #connection: Connection;
  readonly #checker: GroupChecker;
  readonly #numbers: Numbers;
  #frozenUntilMs = 0;
  #isJoining = true;
  /** Increases with each JoinGroup, so that timers of earlier generations end. */
  #round = 0;

  constructor(
    settings: ConsumerSettings,
    world: World,
    random: Random,
    connection: Connection,
    checker: GroupChecker,
    numbers: Numbers,
  ) {
    this.settings = settings;
    this.#world = world;
    this.#random = random;
    this.#connection = connection;
    this.#checker = checker;
    this.#numbers = numbers;
    this.#join();
  }

  /** Nothing happens in the process for this time. */
  freeze(ms: number): void {
    this.#frozenUntilMs = this.#world.nowMs + ms;
  }

  /** Ends without a word. */
  kill(): void {
    this.isRunning = false;
  }

  /** Ends as a client that is closed: only dynamic members leave their group. */
  close(): void {
    if (this.isRunning && this.memberId !== "" && this.settings.instanceId === null) {
      const members = [{ memberId: this.memberId, instanceId: null }];
      this.#connection.call(this.settings.groupId, { kind: "leave", version: 4, members }, 5_000);
    }
    this.kill();
  }

  get #identity(): Identity {
    const { groupId, instanceId } = this.settings;
    return { groupId, memberId: this.memberId, instanceId };
  }

  #join(): void {
    this.#round += 1;
    this.#isJoining = true;
    const { isCooperative, rebalanceTimeoutMs, ...settings } = this.settings;
    if (!isCooperative) this.partitions = undefined;
    const strategy = isCooperative ? "cooperative-sticky" : "range";
    const event = {
      kind: "join",
      ...settings,
      memberId: this.memberId,
      clientHost: "/10.0.0.1",
      rebalanceTimeoutMs,
      protocolType: "consumer",
      protocols: ["shared", strategy].map((name) => ({ name, metadata: Uint8Array.of(1, 2) })),
    } as const;
    // Kafka's clients wait a little longer than the rebalance can take.
    this.#call(event, rebalanceTimeoutMs + 5_000, (reply) => {
      if (reply?.kind !== "join") {
        this.#retry();
      } else if (reply.errorCode === GROUP_ERROR.none) {
        this.#joined(reply);
      } else {
        if (reply.errorCode === GROUP_ERROR.memberIdRequired) this.memberId = reply.memberId;
        this.#recover(reply.errorCode);
      }
    });
  }

  #joined(reply: JoinReply): void {
    this.memberId = reply.memberId;
    this.generation = reply.generationId;
    const { members } = reply;
    const assigns = reply.leader === reply.memberId && !reply.skipAssignment;
    const plan = assigns ? this.#plan(members.map(({ memberId }) => memberId)) : undefined;
    const assignments = [...(plan?.partitions ?? [])].map(([memberId, partitions]) => {
      return { memberId, assignment: encodeAssignment(plan?.number ?? 0, partitions) };
    });
    const { protocolName } = reply;
    const event = {
      ...({ kind: "sync", memberId: this.memberId, instanceId: this.settings.instanceId } as const),
      generationId: this.generation,
      protocolType: "consumer",
      protocolName,
      assignments,
    };
    this.#call(event, this.settings.rebalanceTimeoutMs + 5_000, (body, term, sentAtMs) => {
      if (body?.kind !== "sync") {
        this.#retry();
      } else if (body.errorCode !== GROUP_ERROR.none) {
        this.#recover(body.errorCode);
      } else {
        const assigned = decodeAssignment(body);
        this.#checker.synced(this.#identity, this.generation, this.#world.nowMs, assigned);
        this.#checker.accepted(this.#identity, term, sentAtMs, true, this.#world.nowMs);
        this.#begin(assigned.partitions);
      }
    });
  }

  #plan(members: readonly string[]): { number: number; partitions: Map<string, number[]> } {
    const partitions = new Map(members.map((memberId) => [memberId, [] as number[]]));
    const shares = [...partitions.values()];
    for (let at = 0; at < PARTITIONS; at++) shares[at % shares.length]?.push(at);
    const plan = { number: ++this.#numbers.plan, partitions };
    this.#checker.planned(plan);
    return plan;
  }

  /** Reads where the last owners have stopped, and works until the next rebalance. */
  #begin(partitions: readonly number[]): void {
    this.partitions = partitions;
    this.#isJoining = false;
    const round = this.#round;
    for (const partition of partitions) this.#connection.read(this.settings.groupId, partition);
    const isPresent = (): boolean => round === this.#round;
    this.#repeat(this.settings.sessionTimeoutMs / 3, isPresent, () => this.#heartbeat(isPresent));
    const isOwner = (): boolean => this.partitions === partitions;
    this.#repeat(COMMIT_MS, isOwner, () => this.#commit(isPresent));
    // The topics have changed, or partitions were given up.
    if (chance(this.#random, 0.1)) {
      this.#after(1 + below(this.#random, 5_000), () => isPresent() && this.#join());
    }
  }

  #heartbeat(isPresent: () => boolean): void {
    const { memberId, generation: generationId } = this;
    const { instanceId, sessionTimeoutMs } = this.settings;
    const event = { kind: "heartbeat", memberId, generationId, instanceId } as const;
    this.#call(event, sessionTimeoutMs, (reply, term, sentAtMs) => {
      if (reply?.kind !== "heartbeat") return;
      if (reply.errorCode === GROUP_ERROR.none) {
        const identity = { ...this.#identity, memberId };
        this.#checker.accepted(identity, term, sentAtMs, false, this.#world.nowMs);
      } else if (isPresent()) {
        if (reply.errorCode === GROUP_ERROR.rebalanceInProgress) this.#commit(isPresent);
        this.#recover(reply.errorCode);
      }
    });
  }

  #commit(isPresent: () => boolean): void {
    const { groupId, instanceId } = this.settings;
    const writes = (this.partitions ?? []).map((partition) => {
      const offset = ++this.#numbers.offset;
      return {
        partition,
        write: this.#checker.offsets(groupId, partition).write(offset, this.#world.nowMs),
      };
    });
    if (writes.length === 0) return;
    this.commits += 1;
    const { memberId, generation: generationId } = this;
    const offsets = writes.map(({ partition, write }) => {
      return { topicId: 1, partition, offset: write.offset, leaderEpoch: -1, metadata: "" };
    });
    const event = {
      ...({ kind: "commit", version: 8, memberId, generationId, instanceId } as const),
      offsets,
    };
    const sentAtMs = this.#world.nowMs;
    this.#call(event, 5_000, (reply) => {
      if (reply?.kind !== "commit") return;
      const errorCode = reply.errorCodes[0] ?? GROUP_ERROR.none;
      if (errorCode === GROUP_ERROR.none) {
        this.acknowledged += 1;
        this.#checker.committed(groupId, generationId, sentAtMs);
        for (const { write } of writes) write.answeredAtMs = this.#world.nowMs;
      } else if (isPresent()) {
        this.#recover(errorCode);
      }
    });
  }

  /** Does what Kafka's clients do after an error. */
  #recover(errorCode: number): void {
    if (errorCode === GROUP_ERROR.fencedInstance) {
      this.isFenced = true;
      return;
    }
    if (AWAY.includes(errorCode)) {
      this.#connection.forget();
      // Members of a stable group go on with the next coordinator.
      if (this.#isJoining) this.#retry();
      return;
    }
    if (errorCode === GROUP_ERROR.unknownMember) {
      this.memberId = "";
      this.partitions = undefined;
    }
    const isKnown =
      errorCode === GROUP_ERROR.unknownMember ||
      errorCode === GROUP_ERROR.illegalGeneration ||
      errorCode === GROUP_ERROR.rebalanceInProgress ||
      errorCode === GROUP_ERROR.memberIdRequired;
    if (!isKnown) {
      this.#checker.report("C8", `${this.settings.clientId} got the error ${errorCode}`);
    }
    this.#join();
  }

  #retry(): void {
    this.#after(RETRY_MS, () => this.#join());
  }

  #repeat(ms: number, isPresent: () => boolean, action: () => void): void {
    this.#after(ms, () => {
      if (!isPresent()) return;
      action();
      this.#repeat(ms, isPresent, action);
    });
  }

  #call(
    event: Sent,
    timeoutMs: number,
    then: (reply: GroupReply | undefined, term: number, sentAtMs: number) => void,
  ): void {
    const sentAtMs = this.#world.nowMs;
    this.#connection.call(this.settings.groupId, event, timeoutMs, (answer?: Answered) => {
      this.#after(0, () => then(answer?.body, answer?.term ?? 0, sentAtMs));
    });
  }

  /** Runs an action later, and not while the process is frozen. */
  #after(ms: number, action: () => void): void {
    this.#world.after(ms, () => {
      if (!this.isRunning) return;
      const leftMs = this.#frozenUntilMs - this.#world.nowMs;
      if (leftMs > 0) this.#after(leftMs, action);
      else action();
    });
  }
}
