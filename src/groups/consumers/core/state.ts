/** The state of all groups in memory. It includes the changes whose entry is not committed yet. */
import { Deadlines, firstIndexWhere, Quota } from "#base";
import type { ConsumerOrder, Deque } from "#base";
import { groupBytesMax, laneBytesMax, RANGE_BYTES_MAX, SOURCE_BYTES_MAX } from "./codec.ts";
import * as limits from "./limits.ts";
import { List } from "./list.ts";
import { outcomesFrom } from "./outcomes.ts";
import { DEAD_LETTERS } from "./values.ts";
import type {
  Choice,
  GrantValue,
  GroupValue,
  LaneValue,
  LeaseValue,
  Outcomes,
  SourceValue,
} from "./values.ts";

export interface Grant extends GrantValue {
  /** See `processOf`. */
  readonly process: string;
  /** The lanes that are still leased under this grant. */
  readonly lanes: Set<Lane>;
}

export interface LaneLease extends LeaseValue {
  readonly grant: Grant;
}

/** A process that has leases. */
export interface Holder {
  leases: number;
  /** While the process has this probe, it gets no other leases, until `aloneUntilMs` at the latest. */
  probe: Lane | undefined;
  aloneUntilMs: number;
}

/** What can happen to a record. */
export type Outcome = "done" | "failed" | "released" | "expired" | "dead" | "skipped";

/** A group's outcome counts for one entry. */
export interface Report extends Record<Outcome, number> {
  /** Why a record that cannot be delivered blocks its lane. */
  held: string | undefined;
}

/**
 * A queue of unfinished records. An open lane either has a timer, because it is leased or waiting for its next attempt,
 * or is in one of its group's lists.
 */
export class Lane implements LaneValue {
  readonly source: Source;
  readonly key: number;
  from: number;
  hasHead = true;
  count = 1;
  leasedTo: number;
  suspectTo = 0;
  endedSerial = 0;
  sinceMs = 0;
  failures = 0;
  expiries = 0;
  expiredProbes = 0;
  notBeforeMs = 0;
  error = "";
  isDoomed = false;
  lease: LaneLease | undefined = undefined;

  /** The offsets of the next records after the head. Not used in the order `partition`. */
  later: Deque<number> | undefined = undefined;
  /** The monotonic time since which a worker has had the first record. */
  runsSinceMs = 0;
  /**
   * Whether the latest result postponed the first record. Not stored: the next leader knows only whether the record has
   * ever failed.
   */
  wasPostponed = false;
  /** Where the scanner resumes while the lane is behind. The lane's offsets below this one are all known. */
  scanFrom = 0;
  list: List<Lane> | undefined = undefined;
  previous: Lane | undefined = undefined;
  next: Lane | undefined = undefined;
  /** The bytes reserved for this lane in the next entry, or 0 if the lane is unchanged. */
  changedBytes = 0;

  constructor(source: Source, key: number, from: number) {
    this.source = source;
    this.key = key;
    this.from = from;
    this.leasedTo = from;
  }

  /** The number of the lane's records whose offsets are in memory. */
  get known(): number {
    return this.hasHead ? 1 + (this.later?.length ?? 0) : 0;
  }

  get leasedLater(): readonly number[] | undefined {
    return this.laterBelow(this.leasedTo);
  }

  /** The offsets of `later` below `to`; undefined if there are none. */
  laterBelow(to: number): number[] | undefined {
    const { later } = this;
    if (later === undefined || (later.peek() ?? to) >= to) return undefined;
    return later.slice(
      0,
      firstIndexWhere(later.length, (at) => (later.at(at) as number) >= to),
    );
  }

  get isSuspect(): boolean {
    return this.from < this.suspectTo;
  }
}

export class Source implements SourceValue {
  readonly group: Group;
  readonly partition: number;
  cursor: number;
  skipped = 0;
  redriveTopicId = 0;
  redriveTo = 0;
  outcomes: Outcomes;

  readonly lanes: Map<number, Lane> = new Map();
  /** The lanes that do not know the offsets of all their records. */
  readonly behind: Set<Lane> = new Set();
  /** The sum of the lanes' `count`. */
  pending = 0;
  /**
   * Records below this offset go before the redriven letters of their keys. It is not stored: the next leader uses the
   * partition's end offset at that time.
   */
  endAtRedrive: number | undefined = undefined;

  constructor(group: Group, partition: number, cursor: number) {
    this.group = group;
    this.partition = partition;
    this.cursor = cursor;
    this.outcomes = outcomesFrom(cursor, group.epoch);
  }
}

export class Group implements GroupValue {
  readonly context: Context;
  readonly id: number;
  readonly name: string;
  readonly topic: string;
  readonly topicId: number;
  readonly owner: string;
  order: ConsumerOrder;
  epoch: number;
  isPaused: boolean;
  choice: Choice | undefined = undefined;

  readonly partitions: Source[] = [];
  readonly dead: Source;
  laneCount = 0;
  leaseCount = 0;
  isDeleted = false;
  /** Whether a cursor has stopped because a lane limit was reached. */
  lacksLane = false;
  /**
   * Whether the partitions' outcomes were derived from the absence of stored outcomes for `dead`. If so, the next
   * change must store all sources together.
   */
  hasDerivedOutcomes = false;
  /** The first record of the latest skip, until the driver has looked at it. */
  lastSkip: { readonly source: Source; readonly offset: number } | undefined = undefined;
  /** The leased lanes whose handlers are slow. */
  readonly slow: Set<Lane> = new Set();

  /** Lanes that can be leased, in the usual way and as probes. */
  readonly ready: List<Lane> = new List();
  readonly probes: List<Lane> = new List();
  /** Lanes that are served in the order of the log, while their records are read. */
  readonly pass: List<Lane> = new List();
  /** Lanes whose first record was not in memory. They wait for the next pass. */
  readonly unread: List<Lane> = new List();
  /** Lanes whose first record the scanner must find. */
  readonly starved: List<Lane> = new List();
  readonly doomed: List<Lane> = new List();
  /** By key: lanes that wait, because a redrive has made a second lane for their key. */
  readonly parked: Map<number, List<Lane>> = new Map();

  /** Keyed by `requestKey`. */
  readonly grants: Map<string, Grant> = new Map();
  /** The lease count of each worker that holds any leases. */
  readonly holders: Map<string, number> = new Map();
  /** The process that gets no further leases, so that it can take a probe. */
  drain: { readonly process: string; readonly untilMs: number } | undefined = undefined;
  /** The source whose cursor advances next, and the number of lanes that it has opened in this visit. */
  visitedPartition = 0;
  visitLanes = 0;
  scansNewest = false;
  /** When the group's timer fires, in monotonic time; Infinity if none is set. */
  wakeAtMs: number = Infinity;
  /** The records leased so far have used the rate limit credit up to this monotonic time. */
  rateUsedUntilMs: number = -Infinity;
  /** The monotonic time until which the rate limit last made a poll wait. */
  rateAllowsAtMs: number = -Infinity;

  constructor(context: Context, value: GroupValue) {
    this.context = context;
    this.id = value.id;
    this.name = value.name;
    this.topic = value.topic;
    this.topicId = value.topicId;
    this.owner = value.owner;
    this.order = value.order;
    this.epoch = value.epoch;
    this.isPaused = value.isPaused ?? false;
    this.dead = new Source(this, DEAD_LETTERS, 0);
  }

  get sources(): Source[] {
    return [...this.partitions, this.dead];
  }

  sourceAt(partition: number): Source | undefined {
    return partition === DEAD_LETTERS ? this.dead : this.partitions[partition];
  }

  /** Asks the driver to look for work for this group's polls. */
  wake(): void {
    this.context.awake.add(this);
  }

  wakeAt(atMs: number): void {
    if (atMs >= this.wakeAtMs) return;
    this.wakeAtMs = atMs;
    this.context.timers.set(this, atMs);
  }
}

export interface SourceChange {
  isCleared: boolean;
  /** In the order of their first change, so a closed lane precedes the next one with its key. */
  lanes: Lane[];
}

/** The changes that the next entry must store. Register a change after making it, so that its new size is counted. */
export class Changes {
  readonly deleted: number[] = [];
  readonly groups: Set<Group> = new Set();
  readonly sources: Map<Source, SourceChange> = new Map();
  readonly reports: Map<Group, Report> = new Map();
  /** An upper bound of the encoded size. */
  bytes = 0;
  /** The size of the outputs and dead letters in the same entry. */
  attachedBytes = 0;

  get hasCapacity(): boolean {
    return this.bytes + this.attachedBytes < limits.stateEntryBytes;
  }

  /** Stores the group with all its sources, because the records before a rewrite can be missing. */
  group(group: Group): void {
    this.groups.add(group);
    this.bytes += groupBytesMax(group);
    for (const source of group.sources) this.source(source);
  }

  source(source: Source): SourceChange {
    let change = this.sources.get(source);
    if (change === undefined) {
      change = { isCleared: false, lanes: [] };
      this.sources.set(source, change);
      this.bytes += SOURCE_BYTES_MAX + RANGE_BYTES_MAX * source.outcomes.discarded.length;
      if (source.group.hasDerivedOutcomes) {
        source.group.hasDerivedOutcomes = false;
        for (const each of source.group.sources) this.source(each);
      }
    }
    return change;
  }

  lane(lane: Lane): void {
    if (lane.changedBytes === 0) this.source(lane.source).lanes.push(lane);
    const more = laneBytesMax(lane) - lane.changedBytes;
    if (more <= 0) return;
    lane.changedBytes += more;
    this.bytes += more;
  }

  reportOf(group: Group): Report {
    let report = this.reports.get(group);
    if (report === undefined) {
      report = {
        done: 0,
        failed: 0,
        released: 0,
        expired: 0,
        dead: 0,
        skipped: 0,
        held: undefined,
      };
      this.reports.set(group, report);
    }
    return report;
  }
}

/** The limits that the simulator lowers, so that a few records reach them. */
export interface LaneLimits {
  readonly laneOffsetsMax: number;
  readonly groupLanesMax: number;
  readonly rewriteStepBytes: number;
}

export const LANE_LIMITS: LaneLimits = {
  laneOffsetsMax: limits.laneOffsetsMax,
  groupLanesMax: limits.groupLanesMax,
  rewriteStepBytes: limits.rewriteStepBytes,
};

/** The state that all groups share. */
export class Context {
  readonly limits: LaneLimits;
  /** The monotonic time, for timers, and the wall-clock time, for stored timestamps. */
  nowMs = 0;
  wallMs = 0;
  /** The number of the next entry, from 1. */
  serial = 1;
  changes: Changes = new Changes();
  readonly timers: Deadlines<Lane | Group> = new Deadlines();
  /** Groups that may have work for their polls, or dead letters to write. The longest waiting first. */
  readonly awake: Set<Group> = new Set();
  readonly lanes: Quota = new Quota(limits.lanesMax);
  readonly letterRanges: Quota = new Quota(limits.allLetterRangesMax);
  /** Both maps are keyed by `processOf`. */
  readonly holders: Map<string, Holder> = new Map();
  readonly draining: Map<string, Group> = new Map();
  /** The total number of offsets in the `later` queues of all lanes. */
  offsetsKept = 0;

  constructor(laneLimits: LaneLimits = LANE_LIMITS) {
    this.limits = laneLimits;
  }
}

/** Identifies a call and its retries. */
export function requestKey(call: Pick<GrantValue, "worker" | "requestId">): string {
  return `${call.worker.length} ${call.worker}${call.requestId}`;
}
