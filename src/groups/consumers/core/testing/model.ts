/**
 * A model-based test of one consumer group. It runs random operations, faults and failovers, and checks the group's
 * state against an independent list of finished records.
 */
import assert from "node:assert/strict";
import { below, chance, seededRandom } from "#base";
import type { ConsumerOrder, Random, WorkOutcome } from "#base";
import { finish, laneKeyOf, requeue } from "../lanes.ts";
import type { Offered } from "../choose-leases.ts";
import { NO_KEY } from "../records.ts";
import type { Source } from "../state.ts";
import type { LaneValue } from "../values.ts";
import { Fixture, POLL } from "./fixture.ts";
import type { ArrayRecords } from "./fixture.ts";

const ORDERS: readonly ConsumerOrder[] = ["key", "key", "partition", "none"];
const OUTCOMES: readonly WorkOutcome[] = [
  ...(["done", "done", "done", "done", "done", "done"] as const),
  ...(["fail", "reject", "release", "extend"] as const),
];

/** A lease as its worker sees it. */
interface Held {
  readonly lease: Offered;
  readonly partition: number;
  readonly key: number;
  /** The offset that the worker is processing. */
  next: number;
  /** When the lease expires. Set to 0 once the worker has returned the lease. */
  validUntilMs: number;
}

export class Model {
  readonly #random: Random;
  readonly #fixture: Fixture;
  /** By partition: the offsets whose handlers have succeeded, or that are dead letters. */
  readonly #handled = [new Set<number>(), new Set<number>()] as const;
  readonly #firstDone = new Set<string>();
  readonly #held: Held[] = [];
  readonly #hasGaps: boolean;
  readonly #hasIds: boolean;
  #finishedCount = 0;

  constructor(seed: number) {
    this.#hasGaps = seed % 3 === 0;
    this.#hasIds = seed % 5 < 2;
    const random = (this.#random = seededRandom(seed));
    this.#fixture = new Fixture(ORDERS[seed % ORDERS.length] as ConsumerOrder, 2);
    for (const records of this.#fixture.partitions) {
      records.rangeRecords = 1 + below(random, 12);
      records.isInMemory = () => chance(random, 0.9);
    }
  }

  run(steps: number): void {
    for (let step = 0; step < steps; step++) {
      this.#step();
      this.#commit();
    }
    this.#checkStored();
    const { partitions } = this.#fixture;
    const total = partitions.reduce((sum, { end }) => sum + end, 0);
    const isOpen = ({ cursor, pending, partition }: Source): boolean =>
      pending > 0 || cursor < (partitions[partition] as ArrayRecords).end;
    for (let step = 0; step < 20 * total && this.#fixture.group.partitions.some(isOpen); step++) {
      this.#fixture.pass(300);
      for (const held of this.#lease()) this.#report(held, "done", held.lease.to - 1);
      this.#commit();
    }
    // Skip this check if there are gaps, because gaps count as skipped records when retention removes them.
    if (!this.#hasGaps) assert.equal(this.#finishedCount, total, "each record is finished once");
    for (const [partition, records] of partitions.entries()) {
      const lost = this.#unhandled(partition, records.end);
      assert.deepEqual(lost, [], "each record that exists was handled");
    }
    this.#fixture.pass(POLL.leaseMs);
    const { context } = this.#fixture.core;
    const { grants, holders, leaseCount } = this.#fixture.group;
    const left = [context.lanes.total, context.offsetsKept, grants.size, holders.size, leaseCount];
    assert.deepEqual(left, [0, 0, 0, 0, 0], "finished records have no state");
  }

  #step(): void {
    const random = this.#random;
    const fixture = this.#fixture;
    const records = fixture.partitions[below(random, 2)] as ArrayRecords;
    const kind = below(random, 100);
    if (kind < 12) {
      for (let count = below(random, 8); count > 0; count--) {
        if (this.#hasGaps && chance(random, 0.4)) records.addGap(1 + below(random, 5));
        if (this.#hasIds && chance(random, 0.7)) records.ids[records.end] = `id${below(random, 4)}`;
        records.keys.push(chance(random, 0.1) ? NO_KEY : below(random, 4));
      }
    } else if (kind < 40) {
      this.#lease();
    } else if (kind < 82) {
      this.#reportAny();
    } else if (kind < 91) {
      fixture.pass(below(random, 700));
    } else if (kind < 96) {
      this.#failOver();
    } else if (kind < 98) {
      this.#rewrite();
    } else if (kind < 99) {
      records.lowest += below(random, (records.end - records.lowest) >> 1);
    } else if (records.end > 0) {
      records.keys[below(random, records.end)] = undefined;
    }
    if (this.#hasGaps && kind < 3) this.#compact(records);
  }

  /** Simulates compaction, which can even remove records that are queued in lanes. */
  #compact(records: ArrayRecords): void {
    for (let offset = below(this.#random, records.end + 1); offset < records.end; offset += 3) {
      records.keys[offset] = undefined;
      records.gaps.add(offset);
    }
  }

  #lease(): Held[] {
    const random = this.#random;
    const fixture = this.#fixture;
    const offered = fixture.offer({
      worker: `w${below(random, 3)}`,
      requestId: `r${fixture.log.length}`,
      maxLeases: 1 + below(random, 5),
      runRecords: 1 + below(random, 6),
    });
    // Commit first, because a real worker receives a lease only after the lease is committed.
    this.#commit();
    return offered.map((lease) => {
      const { partition } = lease.source;
      const key = this.#keyOf(partition, lease.from);
      const isSame = (other: Held): boolean => other.partition === partition && other.key === key;
      const isValid = (other: Held): boolean => other.validUntilMs > fixture.nowMs;
      assert.ok(!this.#held.some((other) => isSame(other) && isValid(other)), "one valid lease");
      const running = this.#held
        .filter(isValid)
        .flatMap((other) => this.#idsOf(other.lease, other.next));
      for (const id of this.#idsOf(lease, lease.from)) {
        assert.ok(!running.includes(id), "one job with an id runs at a time");
        running.push(id);
      }
      const earlier = this.#unhandled(partition, lease.from);
      assert.ok(!earlier.some((offset) => this.#keyOf(partition, offset) === key), "in order");
      assert.ok(
        !this.#firstDone.has(`${partition} ${lease.from}`),
        "a finished record is not leased",
      );
      const validUntilMs = fixture.nowMs + POLL.leaseMs;
      const held = { lease, partition, key, next: lease.from, validUntilMs };
      this.#held.push(held);
      return held;
    });
  }

  /** Reports a random result: usually for a valid lease, but sometimes late or repeated. */
  #reportAny(): void {
    const random = this.#random;
    const valid = this.#held.filter(({ validUntilMs }) => validUntilMs > this.#fixture.nowMs);
    const candidates = chance(random, 0.7) ? valid : this.#held.slice(-15);
    const held = candidates[below(random, candidates.length)];
    if (held === undefined) return;
    const outcome = OUTCOMES[below(random, OUTCOMES.length)] as WorkOutcome;
    const left = held.lease.records.filter(({ offset }) => offset >= held.next);
    this.#report(held, outcome, left[below(random, left.length)]?.offset ?? held.next);
  }

  #report(held: Held, outcome: WorkOutcome, offset: number): void {
    const { partition, lease } = held;
    const wasValid = held.validUntilMs > this.#fixture.nowMs;
    const { isFirstDone, rejection } = this.#fixture.report(lease, outcome, offset);
    assert.ok(!wasValid || rejection === undefined, "a valid lease is accepted");
    if (isFirstDone) {
      assert.ok(!this.#firstDone.has(`${partition} ${offset}`), "outputs are appended once");
      this.#firstDone.add(`${partition} ${offset}`);
    }
    const to = outcome === "done" ? offset + 1 : offset;
    for (const each of lease.records) {
      if (each.offset < to) this.#handled[partition]?.add(each.offset);
    }
    held.next = offset;
    const continues = outcome === "extend" || (outcome === "done" && to < lease.to);
    held.validUntilMs =
      continues && rejection === undefined ? this.#fixture.nowMs + POLL.leaseMs : 0;
  }

  #commit(): void {
    const { doomed } = this.#fixture.group;
    for (let lane = doomed.first; lane && chance(this.#random, 0.5); lane = doomed.first) {
      this.#handled[lane.source.partition]?.add(lane.from);
      finish(lane, lane.from + 1, "dead");
      requeue(lane);
    }
    for (const { done, dead, skipped } of this.#fixture.commit().reports.values()) {
      this.#finishedCount += done + dead + skipped;
    }
  }

  #failOver(): void {
    this.#checkStored();
    // Grant leases without committing them, so that the failover discards them.
    this.#fixture.offer();
    this.#fixture.failOver();
  }

  #rewrite(): void {
    const fixture = this.#fixture;
    const from = fixture.log.length;
    // Write a lease entry between the start of the rewrite and the new copy of the group. Once the older records are
    // deleted, replay sees this entry before any record that defines its group, and must tolerate that.
    this.#lease();
    Array.from(fixture.core.rewrite());
    this.#commit();
    fixture.lowest = from;
  }

  #checkStored(): void {
    const { group } = this.#fixture;
    const stored = this.#fixture.stored().get(group.id) ?? assert.fail("the group is stored");
    for (const source of group.partitions) {
      const { value, lanes } = stored.sources.get(source.partition) ?? assert.fail();
      assert.deepEqual([value.cursor, value.skipped], [source.cursor, source.skipped]);
      assert.deepEqual(textsOf(lanes.values()), textsOf(source.lanes.values()));
      assert.equal(source.pending, pendingOf(source));
    }
  }

  /** The job ids of the lease's records from `from` on, except those that are finished. */
  #idsOf({ source: { partition }, records }: Offered, from: number): string[] {
    const { ids } = this.#fixture.partitions[partition] as ArrayRecords;
    const isOpen = (offset: number): boolean =>
      offset >= from && this.#handled[partition]?.has(offset) !== true;
    return records.flatMap(({ offset }) => (isOpen(offset) ? (ids[offset] ?? []) : []));
  }

  #keyOf(partition: number, offset: number): number {
    const hash = this.#fixture.partitions[partition]?.keys[offset] ?? assert.fail("it exists");
    return laneKeyOf(this.#fixture.group, offset, hash);
  }

  #unhandled(partition: number, length: number): number[] {
    const records = this.#fixture.partitions[partition] as ArrayRecords;
    return Array.from({ length }, (_, offset) => offset).filter(
      (offset) => records.exists(offset) && this.#handled[partition]?.has(offset) !== true,
    );
  }
}

function pendingOf({ lanes }: Source): number {
  return [...lanes.values()].reduce((sum, { count }) => sum + count, 0);
}

/**
 * Serializes lanes, to compare the stored state with the state in memory. Omits `from` and `hasHead`, because the
 * scanner updates them in memory without storing them immediately.
 */
function textsOf(lanes: Iterable<LaneValue>): string[] {
  return Array.from(lanes, (lane) => {
    const { key, count, leasedTo, suspectTo, endedSerial, sinceMs, lease } = lane;
    const head = [
      lane.failures,
      lane.expiries,
      lane.expiredProbes,
      lane.notBeforeMs,
      lane.isDoomed,
    ];
    const leased = lease && [lease.serial, lease.from, lease.to, lease.isProbe, lease.grant.worker];
    return JSON.stringify([key, count, leasedTo, suspectTo, endedSerial, sinceMs, head, leased]);
  }).sort();
}
