/**
 * Holds workers' long polls on a follower until records may be available. The polls cannot wait on the leader, because
 * it accepts only a few concurrent calls from each follower.
 *
 * When the topic gets new records, the follower resends one poll per consumer group to the leader. It also resends one
 * periodically, because a follower cannot see when a record's retry is due or a lease expires.
 */
import { limitError, onAbort, principalOf, Shares, reported } from "#base";
import type { Clock, Observer, Sharer, WorkRequest, WorkResponse } from "#base";
import type { Topics } from "#server/service";
import * as limits from "../limits.ts";

type PollTopics = Pick<Topics, "named" | "partition">;

/** One long poll, from before its first request to the leader until its response to the worker. */
export class HeldPoll {
  readonly #group: PollGroup;
  readonly #onLeave: () => void;
  #resume: ((asksAgain: boolean) => void) | undefined;
  #isEnded = false;

  constructor(group: PollGroup, onLeave: () => void) {
    this.#group = group;
    this.#onLeave = onLeave;
    group.polls += 1;
  }

  /** True once the worker has sent a retry that replaces this poll. This poll must then acquire no more leases. */
  get isEnded(): boolean {
    return this.#isEnded;
  }

  /**
   * Suspends the poll after the leader has responded without leases. Resolves with true when the poll should be resent
   * to the leader. Resolves with false if the poll times out, is aborted, or is ended early.
   */
  hold(last: WorkResponse, waitMs: number, signal: AbortSignal | undefined): Promise<boolean> {
    if (this.#isEnded || waitMs <= 0 || signal?.aborted === true) return Promise.resolve(false);
    const group = this.#group;
    return new Promise((resolve) => {
      const end = (): void => this.resume(false);
      const cancel = group.clock.after(waitMs, end);
      const release = onAbort(signal, end);
      this.#resume = (asksAgain) => {
        cancel();
        release();
        resolve(asksAgain);
      };
      group.wait(this, last.lagRecords);
    });
  }

  resume(asksAgain: boolean): void {
    const resume = this.#resume;
    this.#resume = undefined;
    this.#group.waiting.delete(this);
    resume?.(asksAgain);
  }

  end(): void {
    this.#isEnded = true;
    this.resume(false);
  }

  /**
   * Unregisters the poll. Set `mayBeMore` if the poll received leases or an error. Other waiting polls of the consumer
   * group are then resent, because the leader may have leases or the same error for them.
   */
  leave(mayBeMore: boolean): void {
    this.#onLeave();
    this.#group.left(mayBeMore);
  }
}

class PollGroup {
  readonly clock: Clock;
  /** The polls that are waiting to be resent to the leader. The poll that was sent least recently comes first. */
  readonly waiting: Set<HeldPoll> = new Set<HeldPoll>();
  /** The number of this group's polls: those in `waiting`, plus those with a request in flight to the leader. */
  polls = 0;
  /**
   * True if records may have become available while a poll was in flight to the leader. Its response may miss them, so
   * a poll must be resent when that response arrives.
   */
  #isDue = false;
  #hasLag = false;
  #quietTicks = 0;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  wait(poll: HeldPoll, lagRecords: number): void {
    this.waiting.add(poll);
    this.#hasLag = lagRecords > 0;
    if (this.#isDue) this.changed();
  }

  left(mayBeMore: boolean): void {
    this.polls -= 1;
    // More records may be available, so resend two waiting polls for each one that finishes. The number of active polls
    // then doubles with each round trip, so a burst of records reaches many workers quickly.
    if (mayBeMore) this.wake(2);
    else if (this.#isDue) this.changed();
  }

  changed(): void {
    if (this.polls > this.waiting.size) this.#isDue = true;
    else this.wake(1);
  }

  tick(): void {
    // Resend less often if the group has no unfinished records. New records trigger a resend by themselves, so the
    // timer then only has to detect work caused by an operator's command.
    if (this.#hasLag || ++this.#quietTicks >= limits.idlePollTicks) this.changed();
  }

  wake(count: number): void {
    this.#isDue = false;
    this.#quietTicks = 0;
    let left = count;
    for (const poll of this.waiting) {
      if (left-- === 0) return;
      poll.resume(true);
    }
  }
}

/** The consumer groups that are polling one topic. They share one commit listener per partition. */
class PollTopic {
  readonly groups = new Map<string, PollGroup>();
  #topicId: number | undefined;
  #unsubscribes: (() => void)[] = [];

  /** Subscribes to commits on all current partitions. Call it again to pick up new partitions or a recreated topic. */
  follow(topics: PollTopics, topic: string): void {
    const { id, partitionCount = 0 } = topics.named(topic) ?? {};
    if (id !== this.#topicId) this.close();
    this.#topicId = id;
    for (let partition = this.#unsubscribes.length; partition < partitionCount; partition++) {
      const reader = topics.partition({ topic, partition });
      if (reader === undefined) return;
      this.#unsubscribes.push(reader.onCommit(() => this.#grew()));
    }
  }

  close(): void {
    for (const unsubscribe of this.#unsubscribes) unsubscribe();
    this.#unsubscribes = [];
  }

  #grew(): void {
    for (const group of this.groups.values()) group.changed();
  }
}

export class HeldPolls {
  readonly #topics: PollTopics;
  readonly #clock: Clock;
  readonly #observer: Observer;
  readonly #byTopic = new Map<string, PollTopic>();
  readonly #byRequest = new Map<string, HeldPoll>();
  readonly #shares = new Shares(limits.heldPollsMax);
  #cancelTick: (() => void) | undefined;

  constructor(topics: PollTopics, clock: Clock, observer: Observer) {
    this.#observer = observer;
    this.#topics = topics;
    this.#clock = clock;
  }

  /**
   * Registers a poll. Call this before sending the poll to the leader, so that records committed in the meantime
   * trigger a resend. Throws `RESOURCE_EXHAUSTED` if too many polls are registered.
   */
  enter(request: WorkRequest, sender: Sharer): HeldPoll {
    if (!this.#shares.admits(sender, 1)) {
      const message = `this client has too many workers waiting for records; the server allows ${limits.heldPollsMax} across all clients: use fewer workers with a higher concurrency`;
      const full = limitError("consumer_polls", message, { notAppended: true });
      throw reported(this.#observer, full, sender);
    }
    const topic = this.#byTopic.get(request.topic) ?? new PollTopic();
    this.#byTopic.set(request.topic, topic);
    topic.follow(this.#topics, request.topic);
    const group = topic.groups.get(request.group) ?? new PollGroup(this.#clock);
    topic.groups.set(request.group, group);
    const key = keyOf(request, principalOf(sender));
    const poll = new HeldPoll(group, () => {
      this.#shares.add(sender, -1);
      if (this.#byRequest.get(key) === poll) this.#byRequest.delete(key);
    });
    this.#shares.add(sender, 1);
    if (request.requestId !== "") this.#byRequest.set(key, poll);
    this.#cancelTick ??= this.#clock.after(limits.pollRepeatMs, () => this.#tick());
    return poll;
  }

  /** If `request` is a retry of a poll that is held here, ends that earlier poll. */
  endRepeated(request: WorkRequest, subject: string): void {
    if (this.#byRequest.size > 0) this.#byRequest.get(keyOf(request, subject))?.end();
  }

  /** Resends up to `count` waiting polls of each group. */
  wake(count: number): void {
    for (const { groups } of this.#byTopic.values()) {
      for (const group of groups.values()) group.wake(count);
    }
  }

  /**
   * Resends one waiting poll per consumer group to the leader. If a group already has a poll in flight, the resend is
   * deferred until the leader responds to that poll.
   */
  changed(): void {
    for (const { groups } of this.#byTopic.values()) {
      for (const group of groups.values()) group.changed();
    }
  }

  close(): void {
    this.#cancelTick?.();
    for (const topic of this.#byTopic.values()) topic.close();
  }

  /**
   * Periodically resends polls, and removes groups and topics that have none. Removing them as soon as their last poll
   * ends would unsubscribe the commit listeners, only for the worker's next poll to subscribe them again.
   */
  #tick(): void {
    for (const [name, topic] of this.#byTopic) {
      for (const [groupName, group] of topic.groups) {
        if (group.polls === 0) topic.groups.delete(groupName);
        else group.tick();
      }
      if (topic.groups.size > 0) {
        topic.follow(this.#topics, name);
      } else {
        topic.close();
        this.#byTopic.delete(name);
      }
    }
    const again = (): void => this.#tick();
    this.#cancelTick =
      this.#byTopic.size === 0 ? undefined : this.#clock.after(limits.pollRepeatMs, again);
  }
}

function keyOf({ topic, group, worker, requestId }: WorkRequest, subject: string): string {
  return JSON.stringify([subject, topic, group, worker, requestId]);
}
