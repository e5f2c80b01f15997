import { setMaxListeners } from "node:events";
import { invalid, onAbort, pause, ProglogError, shellWord } from "#base";
import type { PartitionInfo, TopicInfo } from "#base";
import type { Client } from "#clients/node";
import { memoryPlan } from "#memory";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "../limits.ts";
import { notice } from "../output/notice.ts";
import { counted, partitionsInWords } from "../output/words.ts";
import type { Context } from "../run.ts";
import {
  creatable,
  createCopy,
  currentTopic,
  currentTopicIfAny,
  findTopic,
  noticeOfAppendTimes,
  noticeOfSettings,
  recordLimitIn,
  shapeOf,
} from "../topic-shape.ts";
import { PartitionMirror, producerNameOf } from "./partition-mirror.ts";
import { compactedIn, noticeOfRounds, startOf } from "./resume.ts";
import { SendWindow } from "./send-window.ts";

export interface TopicMirrorOptions {
  readonly original: Client;
  readonly mirrored: Client;
  readonly topic: string;
  /** For each partition, the source offset that becomes offset 0 in the target. Missing elements count as 0. */
  readonly shifts: readonly number[];
  readonly producerName: string | undefined;
  readonly follow: boolean;
}

/**
 * Copies each partition of a topic to the target partition with the same number.
 *
 * Copying a partition needs a read buffer and a producer buffer. To bound memory, only the first few partitions are
 * streamed continuously; `mirrorPartitions` in the memory plan says how many. For the others, the mirror polls the
 * source's end offsets, and _visits_ those with new records round robin. A visit copies a partition to its current end.
 */
export class TopicMirror {
  readonly #context: Context;
  readonly #options: TopicMirrorOptions;
  /** Aborted by the command's signal, and by the first failure. */
  readonly #stop = new AbortController();
  readonly #streams: Promise<void>[] = [];
  readonly #window = new SendWindow();
  #failure: ProglogError | undefined;
  /**
   * True if the client lacks the permission to create the target topic explicitly. The first append then auto-creates
   * it.
   */
  #createsByAppend = false;
  /** The target topic's metadata from before this run began to copy records. */
  #before: TopicInfo | undefined;
  readonly partitions: PartitionMirror[] = [];

  constructor(context: Context, options: TopicMirrorOptions) {
    this.#context = context;
    this.#options = options;
    // Disable the listener leak warning. The listeners are bounded by the number of partitions copied concurrently.
    setMaxListeners(0, this.#stop.signal);
  }

  /** Resolves when all partitions are copied to their end, or when the command's signal stops the copying. */
  async run(): Promise<void> {
    const { signal } = this.#context;
    const { original, topic } = this.#options;
    const source = await currentTopic(original, topic, signal);
    await this.#prepareTarget(source);
    signal.throwIfAborted();
    const release = onAbort(signal, () => this.#stop.abort());
    try {
      this.#add(source);
      await (this.#options.follow ? this.#follow(source) : this.#copyToEnd(source));
    } catch (error) {
      this.#fail(error);
    }
    await Promise.all(this.#streams);
    release();
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Returns the mirror's lag: the number of source offsets not copied yet, summed over all partitions. */
  async behind(): Promise<number> {
    const { partitions } = await this.#describe();
    return partitions.reduce((sum, each, partition) => {
      const mirror = this.partitions[partition];
      const copied = mirror?.from === undefined ? this.#startAt(partition) : mirror.next;
      return sum + Math.max(0, readableEnd(each) - copied);
    }, 0);
  }

  async #prepareTarget(source: TopicInfo): Promise<void> {
    const { mirrored, topic } = this.#options;
    const count = source.partitions.length;
    const target = await currentTopicIfAny(mirrored, topic, this.#context.signal);
    this.#before = target;
    this.#checkShifts(source);
    if (target === undefined) {
      await this.#create(source);
      return;
    }
    const present = target.partitions.length;
    if (present < count) {
      await this.#checkIsMirror(target, count);
      await this.#grow(count, this.#context.signal);
    } else if (present > count) {
      const text = `the target ${topic} has ${present} partitions, but the source has ${count}: producers writing to the target would map keys to different partitions`;
      notice(this.#context, text);
    }
    noticeOfSettings(this.#context, shapeOf(source), shapeOf(target));
    noticeOfAppendTimes(this.#context, target);
    noticeOfRounds(this.#context, source, (at) =>
      this.#endBefore(at) > 0 ? this.#startAt(at) : Infinity,
    );
  }

  /**
   * Checks that `--shift` skips any records already deleted from the source. This runs before the target is created.
   * The error suggests a `--shift` value that covers all partitions.
   */
  #checkShifts({ partitions }: TopicInfo): void {
    const { shifts, topic } = this.#options;
    if (shifts.length > partitions.length) {
      const message = `--shift has ${shifts.length} offsets, but ${topic} has ${counted(partitions.length, "partition")}`;
      throw invalid(message);
    }
    const needed = partitions.map(({ lowest }, partition) =>
      this.#endBefore(partition) > 0
        ? this.#shiftOf(partition)
        : Math.max(lowest, this.#shiftOf(partition)),
    );
    if (needed.every((shift, partition) => shift === this.#shiftOf(partition))) return;
    throw new ProglogError(
      "OFFSET_OUT_OF_RANGE",
      `the oldest records in ${topic} have been deleted: set --shift ${needed.join()} to mirror the remaining records`,
    );
  }

  async #create(source: TopicInfo): Promise<void> {
    const { name, partitions, settings } = creatable(this.#context, shapeOf(source));
    const { signal } = this.#context;
    try {
      await createCopy(this.#options.mirrored, { name, partitions, settings }, signal);
      noticeOfAppendTimes(this.#context, { name, settings });
    } catch (caught) {
      if (ProglogError.from(caught).code !== "PERMISSION_DENIED") throw caught;
      // An append would create the topic with the target's default settings, which may delete more records.
      if (partitions > 1 || Object.keys(settings).length > 0) {
        const flags = Object.entries(settings).map((pair) => ` --set ${shellWord(pair.join("="))}`);
        const remedy = `run proglog topic create ${name} --partitions ${partitions}${flags.join("")} on the target`;
        throw prefixed(
          `${name} does not exist on the target, and mirror cannot create it (${remedy})`,
          caught,
        );
      }
      this.#createsByAppend = true;
    }
  }

  /**
   * Verifies that the target is a mirror of the source by comparing records. Throws if they differ, or if the target is
   * empty. Call this before adding partitions to the target, because adding them to the wrong topic cannot be undone.
   */
  async #checkIsMirror({ name, partitions }: TopicInfo, count: number): Promise<void> {
    if (partitions.every(({ next }) => next === 0)) {
      throw invalid(
        `the target ${name} has ${counted(partitions.length, "partition")}, but the source has ${count}: run proglog topic set ${name} --partitions ${count} on the target, or copy a single partition with --partition`,
      );
    }
    for (const [partition, { next }] of partitions.entries()) {
      if (next === 0) continue;
      await startOf(this.#mirrorOf(partition).pair, this.#context.signal).catch(
        (error: unknown) => {
          throw prefixed(`partition ${partition}`, error);
        },
      );
    }
  }

  async #grow(partitions: number, signal: AbortSignal): Promise<void> {
    const { mirrored, topic } = this.#options;
    await mirrored.changeTopic(topic, { partitions, signal }).catch((error: unknown) => {
      const remedy = `run proglog topic set ${topic} --partitions ${partitions} on the target`;
      throw prefixed(
        `the target ${topic} has too few partitions, and mirror cannot add more (${remedy})`,
        error,
      );
    });
  }

  /**
   * Creates a `PartitionMirror` for each new source partition, and starts copying those that are streamed, not polled.
   */
  #add(source: TopicInfo): void {
    const { json, terminal } = this.#context;
    const count = source.partitions.length;
    if (count > 1 && !json) terminal.say(`mirroring ${partitionsInWords(count)} of ${source.name}`);
    for (let partition = this.partitions.length; partition < count; partition++) {
      this.partitions.push(this.#mirrorOf(partition));
      if (!this.#hasStream(partition)) continue;
      this.#streams.push(this.#copy(partition, true).catch((error: unknown) => this.#fail(error)));
    }
  }

  async #copyToEnd(first: TopicInfo): Promise<void> {
    for (let source = first, done = 0; done < this.partitions.length;) {
      const open = [...this.partitions.keys()].slice(done);
      done = this.partitions.length;
      await this.#visitAll(source, open);
      source = await this.#refresh(first);
    }
  }

  async #follow(first: TopicInfo): Promise<void> {
    const { signal } = this.#stop;
    for (let source: TopicInfo | undefined = first, failures = 0; ; source = undefined) {
      try {
        source ??= await this.#refresh(first);
        await this.#visitAll(source, this.#due(source));
        failures = 0;
      } catch (error) {
        // Retry, so that a server restart does not end the mirroring of polled partitions. (Continuously streamed
        // partitions already retry.) No records are copied twice, because each attempt rereads the target's end offset
        // and resumes there.
        failures += 1;
        if (!ProglogError.from(error).retryable || failures > baseLimits.followRetryAttemptsMax) {
          throw error;
        }
      }
      await pause(limits.mirrorPollMs, signal);
    }
  }

  /**
   * The partitions to copy in this poll: those that have new records or have not been checked yet. Partitions that are
   * streamed continuously are excluded.
   */
  #due({ partitions }: TopicInfo): number[] {
    return this.partitions.flatMap(({ from, next }, partition) => {
      const isDue = from === undefined || readableEnd(partitions[partition]) > next;
      return isDue && !this.#hasStream(partition) ? [partition] : [];
    });
  }

  /**
   * Refetches the source topic's metadata. If the source has new partitions, adds them to the target and mirrors them.
   */
  async #refresh({ id }: TopicInfo): Promise<TopicInfo> {
    const { mirrored, topic } = this.#options;
    const { signal } = this.#stop;
    const source = await this.#describe();
    if (source.id !== id) {
      const message = `the topic "${topic}" was deleted, and a new topic was created with the same name`;
      throw new ProglogError("UNKNOWN_LOG", message);
    }
    const count = source.partitions.length;
    if (count <= this.partitions.length) return source;
    const target = await currentTopicIfAny(mirrored, topic, signal);
    if ((target?.partitions.length ?? 0) < count) await this.#grow(count, signal);
    this.#add(source);
    return source;
  }

  /**
   * Fetches the source topic's metadata. With `follow`, it tries a stale read first, which works without a leader. A
   * stale result is harmless, because a later poll picks up any change.
   */
  async #describe(): Promise<TopicInfo> {
    const { original, topic, follow } = this.#options;
    const { signal } = this.#stop;
    const listed = follow ? await findTopic(original, topic, signal) : undefined;
    return listed ?? original.describeTopic(topic, { signal });
  }

  /**
   * Copies each listed partition up to its current end offset, several partitions at a time. If one fails, waits for
   * the others in progress to stop before rejecting.
   */
  async #visitAll(source: TopicInfo, partitions: readonly number[]): Promise<void> {
    const waiting = partitions.toReversed();
    const work = async (): Promise<void> => {
      for (let partition = waiting.pop(); partition !== undefined; partition = waiting.pop()) {
        try {
          if (!(await this.#skipIfEmpty(source, partition))) await this.#copy(partition, false);
        } catch (error) {
          waiting.length = 0;
          if (!ProglogError.from(error).retryable) this.#fail(error);
          throw error;
        }
      }
    };
    const results = await Promise.allSettled(
      Array.from({ length: memoryPlan().mirrorPartitions }, work),
    );
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }

  /**
   * Skips a partition that has never had a record, because creating its producer would add an entry to the target's
   * log.
   */
  async #skipIfEmpty({ partitions }: TopicInfo, partition: number): Promise<boolean> {
    const mirror = this.partitions[partition] as PartitionMirror;
    if (partitions.length === 1 || partitions[partition]?.next !== 0) return false;
    if (this.#startAt(partition) > 0) return false;
    const { signal } = this.#stop;
    const { next } = await mirror.pair.source.offsets({ consistency: "linearizable", signal });
    if (next === 0) mirror.from = 0;
    return next === 0;
  }

  async #copy(partition: number, follow: boolean): Promise<void> {
    const { json, terminal } = this.#context;
    const onStart = (from: number): void => {
      if (this.partitions.length === 1 && !json) terminal.say(`mirroring from offset ${from}`);
    };
    const mirror = this.partitions[partition] as PartitionMirror;
    const isComplete = !this.#options.follow;
    await mirror
      .copy({ follow, isComplete, signal: this.#stop.signal, onStart })
      .catch((error: unknown) => {
        throw this.partitions.length === 1 ? error : prefixed(`partition ${partition}`, error);
      });
  }

  #mirrorOf(partition: number): PartitionMirror {
    const { original, mirrored, topic, shifts, producerName } = this.#options;
    const length = Math.max(shifts.length, partition + 1);
    const pair = {
      source: original.topic(topic, { partition }),
      target: mirrored.topic(topic, {
        partition,
        create: this.#createsByAppend && partition === 0,
      }),
      recordLimit: recordLimitIn(mirrored, topic),
      isCompacted: compactedIn(original, mirrored, topic),
      shift: this.#shiftOf(partition),
      shiftFlag: (shift: number): string =>
        Array.from({ length }, (_, at) => (at === partition ? shift : this.#shiftOf(at))).join(),
    };
    const suffix = partition === 0 ? "" : `/${partition}`;
    const name =
      producerName === undefined ? producerNameOf({ topic, partition }) : producerName + suffix;
    return new PartitionMirror(pair, name, this.#window);
  }

  #hasStream(partition: number): boolean {
    return this.#options.follow && partition < memoryPlan().mirrorPartitions;
  }

  #shiftOf(partition: number): number {
    return this.#options.shifts[partition] ?? 0;
  }

  #endBefore(partition: number): number {
    return this.#before?.partitions[partition]?.next ?? 0;
  }

  /** The source offset at which this run starts copying, based on the target's end offset when the command started. */
  #startAt(partition: number): number {
    return this.#endBefore(partition) + this.#shiftOf(partition);
  }

  /** Records the first failure, and stops copying all partitions. The resulting `CANCELLED` errors are ignored. */
  #fail(caught: unknown): void {
    const error = ProglogError.from(caught);
    if (!this.#stop.signal.aborted || error.code !== "CANCELLED") this.#failure ??= error;
    this.#stop.abort();
  }
}

function readableEnd(partition: PartitionInfo | undefined): number {
  return partition?.stable ?? partition?.next ?? 0;
}

function prefixed(text: string, cause: unknown): ProglogError {
  const { code, message, details } = ProglogError.from(cause);
  return new ProglogError(code, `${text}: ${message}`, { cause, details });
}
