/**
 * The assignors compute the target assignment: which member should own which partitions. They are generators that yield
 * after each small unit of work. Running an assignor on its own result changes nothing, so a new Raft leader can
 * recompute the target assignment, and it does not have to be stored.
 */
import { Deadlines } from "#base";
import { keyOf, type PartitionKey, partitionOf } from "./partitions.ts";

export interface MemberKeys {
  readonly before: Iterable<PartitionKey>;
  /** Empty at first. The assignor fills it. */
  readonly after: Set<PartitionKey>;
}

export interface SubscribedTopic {
  readonly id: number;
  readonly partitionCount: number;
  /** The members that subscribe to the topic, as ascending indexes into the assignor's `assignments`. Never empty. */
  readonly subscribers: readonly number[];
}

type Steps<Result = void> = Generator<void, Result>;
type Assignor = (assignments: readonly MemberKeys[], topics: readonly SubscribedTopic[]) => Steps;

export const ASSIGNORS: Readonly<Record<"uniform" | "range", Assignor>> = { uniform, range };

/**
 * Gives each subscriber a contiguous range of each topic's partitions. Topics with the same subscribers and partition
 * count are split identically, which consumers need in order to join co-partitioned topics.
 */
function* range(assignments: readonly MemberKeys[], topics: readonly SubscribedTopic[]): Steps {
  for (const { id, partitionCount, subscribers } of topics) {
    let partition = 0;
    for (const [rank, at] of subscribers.entries()) {
      const end = partition + Math.ceil((partitionCount - partition) / (subscribers.length - rank));
      for (; partition < end; partition++) {
        assignments[at]?.after.add(keyOf(id, partition));
        yield;
      }
      yield;
    }
  }
}

/** Topics with the same subscribers, whose partitions are therefore interchangeable. */
interface Pool {
  readonly held: ReadonlyMap<MemberKeys, PartitionKey[]>;
  readonly free: Set<PartitionKey>;
}

/**
 * Spreads partitions evenly while avoiding needless moves. A partition moves from its current member only to a
 * subscriber of its topic that has at least two fewer partitions.
 */
function* uniform(assignments: readonly MemberKeys[], topics: readonly SubscribedTopic[]): Steps {
  const pools = new Map<string, Pool>();
  const poolsByTopic = new Map<number, Pool>();
  for (const { id, partitionCount, subscribers } of topics) {
    const name = subscribers.join();
    const pool: Pool = pools.get(name) ?? {
      held: new Map(subscribers.map((at) => [assignments[at] as MemberKeys, []])),
      free: new Set(),
    };
    pools.set(name, pool);
    poolsByTopic.set(id, pool);
    // Each `yield` counts as one unit of work. Finding or building the pool above took time proportional to the number
    // of subscribers, so yield at least once per subscriber, even if the topic has fewer partitions.
    for (let at = 0; at < Math.max(partitionCount, subscribers.length); at++) {
      if (at < partitionCount) pool.free.add(keyOf(id, at));
      yield;
    }
  }
  for (const assignment of assignments) {
    for (const key of assignment.before) {
      const pool = poolsByTopic.get(partitionOf(key).topicId);
      if (pool?.held.has(assignment) === true && pool.free.delete(key)) give(pool, assignment, key);
      yield;
    }
  }
  // Distribute the pools with the fewest subscribers first. Pools with more subscribers offer more choice, so they can
  // then even out any imbalance.
  const ordered = [...pools.values()].sort((a, b) => a.held.size - b.held.size);
  for (const pool of ordered) yield* distribute(pool);
  // Each move lowers the sum of the squared sizes of the assignments, so the loop terminates.
  for (let moves = 1; moves > 0;) {
    moves = 0;
    for (const pool of ordered) moves += yield* balance(pool);
  }
}

function give(pool: Pool, assignment: MemberKeys, key: PartitionKey): void {
  pool.held.get(assignment)?.push(key);
  assignment.after.add(key);
}

function* distribute(pool: Pool): Steps {
  // `Deadlines` serves as a priority queue.
  const smallest = new Deadlines<MemberKeys>();
  for (const assignment of pool.held.keys()) {
    smallest.set(assignment, assignment.after.size);
    yield;
  }
  for (const key of pool.free) {
    const assignment = smallest.takeDue(Infinity) as MemberKeys;
    give(pool, assignment, key);
    smallest.set(assignment, assignment.after.size);
    yield;
  }
}

/**
 * The distance between the partitions that are picked to move to another member. A large prime spreads the picks over
 * the topics. Picking adjacent partitions would give a new member whole topics, and topics can differ widely in load.
 */
const STRIDE = 7_919;

/**
 * Evens out the assignments by moving the pool's partitions, one at a time, from the member with the most partitions to
 * the member with the fewest. Returns the number of moves.
 */
function* balance(pool: Pool): Steps<number> {
  const smallest = new Deadlines<MemberKeys>();
  const largest = new Deadlines<MemberKeys>();
  const enqueue = (assignment: MemberKeys): void => {
    smallest.set(assignment, assignment.after.size);
    if (pool.held.get(assignment)?.length !== 0) largest.set(assignment, -assignment.after.size);
  };
  for (const assignment of pool.held.keys()) {
    enqueue(assignment);
    yield;
  }
  for (let moves = 0; ; moves++) {
    const from = largest.takeDue(Infinity);
    const to = from && smallest.takeDue(from.after.size - 2);
    if (from === undefined || to === undefined) return moves;
    const keys = pool.held.get(from) as PartitionKey[];
    const at = (moves * STRIDE) % keys.length;
    const key = keys[at] as PartitionKey;
    keys.copyWithin(at, -1).pop();
    from.after.delete(key);
    give(pool, to, key);
    enqueue(from);
    enqueue(to);
    yield;
  }
}
