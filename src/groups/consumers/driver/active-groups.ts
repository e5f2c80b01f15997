import { allowsControls, CONSUMERS_TOPIC, deadTopicOf, isDerivedName, Quota } from "#base";
import type { Dispatcher, Group } from "#groups/consumers/core";
import { topicDeleted } from "#server/service";
import { topicNameCharsMax } from "../../../base/limits.ts";
import type { Call } from "./call.ts";
import { Counters } from "./counters.ts";
import { DeadTopics } from "./dead-topics.ts";
import { GoneHeads } from "./gone-heads.ts";
import { GroupRecords } from "./group-records.ts";
import * as limits from "./limits.ts";
import type { Dependencies } from "./options.ts";
import { Polls } from "./polls.ts";
import { RecordCache } from "./record-cache.ts";
import { Waits } from "./waits.ts";

/** The driver's state for a group that is in use. */
export interface ActiveGroup {
  readonly records: GroupRecords;
  /** The time of each worker's latest call; the oldest first. */
  readonly workers: Map<string, number>;
  usedAtMs: number;
  /** When the topic for dead letters may be prepared again; Infinity while that is in progress. */
  createAtMs: number;
  /** The latest poll that waits on a follower, until its worker calls again. */
  heldPoll: { readonly worker: string; readonly untilMs: number } | undefined;
}

/** Connects the groups of the core with their topics, polls and workers. An idle group has no state here. */
export class ActiveGroups {
  readonly core: Dispatcher;
  readonly polls: Polls = new Polls();
  readonly waits: Waits = new Waits();
  readonly cache: RecordCache;
  readonly counters: Counters;
  readonly deadTopics: DeadTopics;
  readonly deps: Dependencies;
  /** Asks for a round. */
  readonly onChange: () => void;
  readonly #active = new Map<Group, ActiveGroup>();
  /** Counts the listed workers per group owner. */
  readonly #listed = new Quota(limits.workersListedMax);
  readonly #gone = new WeakMap<Group, GoneHeads>();

  constructor(core: Dispatcher, deps: Dependencies, onChange: () => void) {
    this.core = core;
    this.deps = deps;
    this.onChange = onChange;
    this.cache = new RecordCache(deps);
    this.counters = new Counters(deps.clock);
    this.deadTopics = new DeadTopics(core, deps);
  }

  /** Whether a sweep has nothing to look at. */
  get isEmpty(): boolean {
    return this.#active.size === 0 && this.core.context.timers.firstAtMs === Infinity;
  }

  /** Whether the state may use the features that need `CONTROLS_LEVEL`. */
  get hasControls(): boolean {
    return allowsControls(this.deps.topics.named(CONSUMERS_TOPIC)?.settings ?? {});
  }

  peek(group: Group): ActiveGroup | undefined {
    return this.#active.get(group);
  }

  use(group: Group): ActiveGroup {
    let active = this.#active.get(group);
    if (active === undefined) {
      const records = new GroupRecords(group, this.cache, this.deps, this.onChange);
      active = { records, workers: new Map(), usedAtMs: 0, createAtMs: 0, heldPoll: undefined };
      this.#active.set(group, active);
    }
    active.usedAtMs = this.deps.clock.monotonic();
    return active;
  }

  noteCall(group: Group, { poll: { worker, maxLeases }, request, caller: { heldMs } }: Call): void {
    const active = this.use(group);
    const { workers, usedAtMs } = active;
    if (heldMs !== undefined) {
      active.heldPoll = { worker, untilMs: usedAtMs + Math.min(heldMs, limits.heldPollKnownMs) };
    } else if (active.heldPoll?.worker === worker) {
      active.heldPoll = undefined;
    }
    const wasListed = workers.delete(worker);
    if (wasListed) this.#listed.add(group.owner, -1);
    // Do not list a worker that is closing. It ends its poll with a call without results, and may report its last
    // results afterwards.
    if (maxLeases === 0 && (!wasListed || request.results.length === 0)) return;
    if (worker === "" || !this.#listed.admits(group.owner, 1)) return;
    workers.set(worker, usedAtMs);
    this.#listed.add(group.owner, 1);
  }

  /** The number of polls waiting on this server, plus one if any are waiting on followers. */
  pollCountOf(group: Group): number {
    const heldUntilMs = this.peek(group)?.heldPoll?.untilMs ?? -Infinity;
    return this.polls.of(group).size + (this.deps.clock.monotonic() < heldUntilMs ? 1 : 0);
  }

  /** Wakes the group when its topic has new records for a poll. */
  watch(group: Group): void {
    this.use(group).records.watch(() => {
      if (this.polls.of(group).size === 0) return;
      group.wake();
      this.onChange();
    });
  }

  /** The group, unless its topic is deleted. Changes nothing. */
  find(name: string, topic: string): Group | undefined {
    const group = this.core.get(name, topic);
    return group !== undefined && this.hasTopic(group) ? group : undefined;
  }

  /** The group whose dead-letter queue has this name. */
  withDeadTopic(topic: string): Group | undefined {
    if (!isDerivedName(topic)) return undefined;
    const parts = topic.split(".");
    const name = parts.at(-2) ?? "";
    // The topic part is replaced by a hash only in names of the maximum length, so shorter names can be parsed.
    if (topic.length < topicNameCharsMax) return this.find(name, parts.slice(0, -2).join("."));
    return [...this.core.named(name)].find(
      (group) => deadTopicOf(group) === topic && this.hasTopic(group),
    );
  }

  hasTopic({ topicId }: Group): boolean {
    return this.deps.topics.withId(topicId) !== undefined;
  }

  /**
   * Updates the group if its topic or dead-letter topic was deleted. Progress does not carry over to a recreated topic,
   * which has a new id. Returns whether the group still exists. Call it within a round.
   */
  refresh(group: Group): boolean {
    if (group.isDeleted) return false;
    if (!this.hasTopic(group)) {
      for (const call of this.polls.of(group)) this.polls.fail(call, topicDeleted(group.topic));
      this.delete(group);
      return false;
    }
    const { redriveTopicId } = group.dead;
    if (redriveTopicId !== 0 && this.deps.topics.withId(redriveTopicId) === undefined) {
      this.core.forgetRedrive(group);
      group.wake();
    }
    return true;
  }

  delete(group: Group): void {
    this.#forget(group);
    this.core.delete(group);
    this.deadTopics.follow(group);
  }

  /** Wakes the groups that may wait for a record which no longer exists. Call it within a round. */
  findGone(): void {
    for (const group of this.core.all()) {
      if (group.laneCount > 0 && this.#goneIn(group).find(group.sources)) group.wake();
    }
  }

  /** Frees the lanes whose first record no longer exists, and returns the number of steps. Call it after `refresh`. */
  freeGone(group: Group): number {
    const gone = group.laneCount === 0 ? undefined : this.#goneIn(group);
    if (gone?.find(group.sources) !== true) return 0;
    return gone.free(this.use(group).records.of);
  }

  #goneIn(group: Group): GoneHeads {
    const gone = this.#gone.get(group) ?? new GoneHeads(this.deps.topics);
    this.#gone.set(group, gone);
    return gone;
  }

  /** Checks for deleted topics and new partitions, for which there are no events. Call it within a round. */
  sweep(nowMs: number): void {
    const { core, polls } = this;
    for (const group of core.all()) if (core.context.changes.hasCapacity) this.refresh(group);
    this.deadTopics.sweep();
    this.findGone();
    const sinceMs = nowMs - limits.workerListedMs;
    for (const [group, { records, workers, usedAtMs }] of this.#active) {
      for (const [worker, atMs] of workers) {
        if (atMs > sinceMs) break;
        workers.delete(worker);
        this.#listed.add(group.owner, -1);
      }
      if (polls.of(group).size > 0) {
        const count = this.deps.topics.withId(group.topicId)?.partitionCount ?? 0;
        if (count > group.partitions.length) group.wake();
      } else if (usedAtMs <= sinceMs) {
        this.#forget(group);
      } else if (usedAtMs <= nowMs - limits.consumerSweepMs) {
        records.unwatch();
      }
    }
  }

  close(): void {
    for (const group of this.#active.keys()) this.#forget(group);
    this.cache.close();
  }

  #forget(group: Group): void {
    const active = this.#active.get(group);
    active?.records.unwatch();
    this.#listed.add(group.owner, -(active?.workers.size ?? 0));
    this.#active.delete(group);
  }
}
