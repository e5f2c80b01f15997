import type { Groups, SyncReply } from "../../src/groups/kafka/core/index.ts";
import type { Violation } from "../checkers/index.ts";
import { OffsetHistory } from "./offset-history.ts";

/** What the leader of a group has sent: the partitions of each member. */
export interface Plan {
  readonly number: number;
  readonly partitions: ReadonlyMap<string, readonly number[]>;
}

/** The sender of a request, as the checker needs it. */
export interface Identity {
  readonly groupId: string;
  readonly memberId: string;
  readonly instanceId: string | null;
}

interface Holder {
  readonly number: number;
  readonly term: number;
  readonly atMs: number;
}

/**
 * The rules of consumer groups:
 *
 * - C1: a request has one reply, and a server that is deposed answers everything that waits.
 * - C2: a generation has one assignment, and each member gets its own part. This holds in all terms,
 *   because assignments are committed before members get them. A group that is deleted and created
 *   again begins with the first generation.
 * - C3: OffsetFetch returns the last answered commit, or a later one.
 * - C4: clients reach a stable group in time once the faults have ended, and share all partitions.
 * - C5: a static member that was replaced is refused from then on, and so are commits of an earlier
 *   generation once a member has the assignment of the next one.
 * - C6: no deadline and no member is left on a server that was deposed.
 * - C7: servers with equal logs have equal tables.
 * - C8: a client that behaves gets no error that would end it.
 * - C9: a modern member gets no partition that another one still has, unless a timeout of one has passed.
 * - C10: an election changes no epoch and no assignment of a stable modern group.
 */
export class GroupChecker {
  readonly violations: Violation[] = [];
  readonly #plans = new Map<number, Plan>();
  readonly #assigned = new Map<string, number>();
  readonly #latest = new Map<string, { readonly generation: number; readonly atMs: number }>();
  readonly #deletable = new Set<string>();
  readonly #holders = new Map<string, Holder>();
  readonly #offsets = new Map<string, OffsetHistory>();

  /** The number of generations whose assignment has reached a member. */
  get assignments(): number {
    return this.#assigned.size;
  }

  report(rule: string, message: string): void {
    this.violations.push({ rule, message });
  }

  /** The leader of a group is about to send its assignments. */
  planned(plan: Plan): void {
    this.#plans.set(plan.number, plan);
  }

  /** A client is about to delete a group. */
  deleting(groupId: string): void {
    this.#deletable.add(groupId);
  }

  /** A member got its assignment. `number` and `partitions` are what its bytes say. */
  synced(
    { groupId, memberId, instanceId }: Identity,
    generation: number,
    nowMs: number,
    { number, partitions }: { readonly number: number; readonly partitions: readonly number[] },
  ): void {
    const key = `${groupId}/${generation}`;
    const known = this.#assigned.get(key) ?? number;
    this.#assigned.set(key, number);
    if (known !== number && !this.#deletable.has(groupId)) {
      this.report("C2", `generation ${key} has the assignments ${known} and ${number}`);
    }
    if (generation > (this.#latest.get(groupId)?.generation ?? 0)) {
      this.#latest.set(groupId, { generation, atMs: nowMs });
    }
    // A static member has the part of its former id.
    const planned = [...(this.#plans.get(number)?.partitions ?? [])].find(([id]) => {
      return instanceId === null ? id === memberId : instanceOf(id) === instanceId;
    });
    if (planned === undefined || String(planned[1]) !== String(partitions)) {
      this.report("C2", `${memberId} got ${String(partitions)} instead of ${String(planned?.[1])}`);
    }
  }

  /** A request of a member was accepted. `sentAtMs` is when it was sent. */
  accepted(
    { groupId, memberId, instanceId }: Identity,
    term: number,
    sentAtMs: number,
    isSync: boolean,
    nowMs: number,
  ): void {
    if (instanceId === null) return;
    const key = `${groupId}/${instanceId}`;
    const number = Number(memberId.slice(memberId.lastIndexOf("-") + 1));
    const holder = this.#holders.get(key);
    if (holder !== undefined && number < holder.number) {
      // A former leader may not know of the new member yet.
      const isLate = term >= holder.term && sentAtMs > holder.atMs;
      if (isLate) this.report("C5", `${memberId} was replaced by ${holder.number}, and got 0`);
    } else if (isSync && number !== holder?.number) {
      // Its assignment is committed, so each later leader knows it.
      this.#holders.set(key, { number, term, atMs: nowMs });
    }
  }

  /** A member committed offsets. */
  committed(groupId: string, generation: number, sentAtMs: number): void {
    const latest = this.#latest.get(groupId);
    if (latest === undefined || this.#deletable.has(groupId)) return;
    if (generation < latest.generation && sentAtMs > latest.atMs) {
      this.report(
        "C5",
        `${groupId} took a commit of generation ${generation} in ${latest.generation}`,
      );
    }
  }

  /** The committed offsets of a partition. */
  offsets(groupId: string, partition: number): OffsetHistory {
    const key = `${groupId}/${partition}`;
    let history = this.#offsets.get(key);
    if (history === undefined) {
      history = new OffsetHistory((message) => this.report("C3", `${key}: ${message}`));
      this.#offsets.set(key, history);
    }
    return history;
  }

  deposed({ nextAtMs, size, heldBytes }: Groups, waiting: number): void {
    if (waiting > 0) this.report("C1", `${waiting} requests have no reply after \`deposed\``);
    if (nextAtMs !== Infinity || size > 0 || heldBytes !== 0) {
      this.report(
        "C6",
        `left after \`deposed\`: ${nextAtMs} ms, ${size} groups, ${heldBytes} bytes`,
      );
    }
  }
}

/** The name in the id of a static member. */
function instanceOf(memberId: string): string {
  return memberId.slice(0, memberId.lastIndexOf("-"));
}

/** An assignment as bytes: the number of the plan, and the partitions. */
export function encodeAssignment(number: number, partitions: readonly number[]): Uint8Array {
  return Uint8Array.of(number & 255, (number >> 8) & 255, number >> 16, ...partitions);
}

export function decodeAssignment({ assignment }: SyncReply): {
  readonly number: number;
  readonly partitions: readonly number[];
} {
  const [low = 0, middle = 0, high = 0, ...partitions] = assignment;
  return { number: low + middle * 256 + high * 65_536, partitions };
}
