import type { ListTopicsRequest, RequestedTopic } from "#api/codecs";
import { DEFAULT_TOPIC, foregroundClock, hasPriorities, ProglogError, within } from "#base";
import type { Connection } from "../connection/connection.ts";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import { processWarnings } from "../warnings.ts";
import { listTopics, type PartitionCounts } from "./partition-counts.ts";

const warnings = processWarnings();

/**
 * Warns if an application uses a multi-partition topic without specifying a partition, and so uses only partition 0.
 *
 * Partition counts are looked up in the background. Only one request runs at a time, and it can cover many topics. A
 * lookup never delays or fails an application's call, and the timer between lookups does not keep the process alive.
 */
export class UnnamedPartitions {
  readonly #connection: Connection;
  readonly #counts: PartitionCounts;
  /** The topics already checked. Cleared periodically, because topics can be created or gain partitions. */
  readonly #seen = new Set<string>();
  /** The topics in `#seen` or `#waiting` that were read. If a topic has priorities, only reads miss something. */
  readonly #read = new Set<string>();
  readonly #prioritized = new Set<string>();
  readonly #waiting = new Set<string>();
  #running: Promise<void> | undefined;
  #pause: NodeJS.Timeout | undefined;
  #expiry: NodeJS.Timeout | undefined;
  /** The lookups since `#seen` was last cleared. */
  #lookupsCount = 0;
  #failuresCount = 0;
  #isClosed = false;

  constructor(connection: Connection, counts: PartitionCounts) {
    this.#connection = connection;
    this.#counts = counts;
  }

  /**
   * Checks whether this use of a topic needs a warning. Runs for every record, so it must be fast for topics that were
   * already checked.
   */
  used({ log, partition }: RequestedTopic): void {
    if (partition !== undefined || log === "" || log === DEFAULT_TOPIC) return;
    if (this.#seen.has(log) || this.#isClosed) return;
    if (Math.max(this.#seen.size, this.#waiting.size) >= baseLimits.partitionsMax) return;
    this.#seen.add(log);
    this.#expiry ??= setTimeout(() => this.#expire(), limits.unnamedTopicMs).unref();
    const count = this.#counts.known(log);
    if (count !== undefined) {
      this.#found(log, count, this.#counts.hasPriorities(log));
      return;
    }
    this.#waiting.add(log);
    if (this.#pause === undefined) this.#running ??= this.#run();
  }

  /** Like `used`, for a read. */
  read(target: RequestedTopic): void {
    this.used(target);
    const { log, partition } = target;
    if (partition !== undefined || !this.#seen.has(log)) return;
    this.#read.add(log);
    if (this.#prioritized.has(log)) warnOfPriorities(log);
  }

  /** Like `used`, after an append. No lookup is needed if the response includes the partition count. */
  appended(log: string, count: number | undefined): void {
    if (count === undefined) this.used({ log });
    else warnIfSeveral(log, count);
  }

  /** Makes the next use of the topic check its partition count again. Called when this client changes the topic. */
  forget(topic: string): void {
    this.#seen.delete(topic);
    this.#read.delete(topic);
    this.#prioritized.delete(topic);
  }

  /** Waits briefly for pending lookups, so that a short-lived program still gets its warning. */
  close(): Promise<void> | undefined {
    const wasClosed = this.#isClosed;
    this.#isClosed = true;
    clearTimeout(this.#pause);
    clearTimeout(this.#expiry);
    if (wasClosed || this.#waiting.size === 0) return undefined;
    return within(foregroundClock, limits.unnamedCloseMs, (this.#running ??= this.#run()));
  }

  #found(topic: string, count: number, isPrioritized: boolean): void {
    if (!isPrioritized) warnIfSeveral(topic, count);
    else if (this.#read.has(topic)) warnOfPriorities(topic);
    else this.#prioritized.add(topic);
  }

  #expire(): void {
    this.#expiry = undefined;
    this.#seen.clear();
    this.#prioritized.clear();
    for (const topic of this.#read) if (!this.#waiting.has(topic)) this.#read.delete(topic);
    this.#lookupsCount = 0;
  }

  async #run(): Promise<void> {
    // Yield first, so that calls made together share the first request.
    await Promise.resolve();
    do {
      try {
        await this.#lookUp();
        this.#failuresCount = 0;
      } catch (error) {
        this.#failuresCount += 1;
        const isRetryable = ProglogError.from(error).retryable && !this.#isClosed;
        if (!isRetryable || this.#failuresCount >= limits.unnamedLookupAttemptsMax) {
          this.#waiting.clear();
        }
        break;
      }
      this.#lookupsCount += 1;
    } while (this.#waiting.size > 0 && (this.#isClosed || this.#isInBurst));
    this.#running = undefined;
    if (this.#isClosed || (this.#waiting.size === 0 && this.#isInBurst)) return;
    this.#pause = setTimeout(() => {
      this.#pause = undefined;
      if (this.#waiting.size > 0) this.#running = this.#run();
    }, limits.unnamedLookupPauseMs).unref();
  }

  get #isInBurst(): boolean {
    return this.#lookupsCount < limits.unnamedLookupsBurstMax;
  }

  /**
   * Fetches one page of the topic list, and checks the waiting topics that the page covers. Always removes at least one
   * topic from `#waiting`.
   */
  async #lookUp(): Promise<void> {
    const names = [...this.#waiting].sort();
    const options = { timeoutMs: limits.unnamedLookupTimeoutMs, isBackground: true };
    const { topics, more } = await listTopics(this.#connection, requestFor(names), options);
    for (const { name, partitions, settings } of topics) {
      if (!this.#waiting.delete(name)) continue;
      const partitionCount = partitions.length;
      this.#found(name, partitionCount, hasPriorities({ settings, partitionCount }));
    }
    const last = more ? topics.at(-1)?.name : undefined;
    for (const [at, name] of names.entries()) {
      if (at === 0 || last === undefined || name <= last) this.#waiting.delete(name);
    }
  }
}

/** Builds a ListTopics request for a page that starts at `names[0]`. `names` must be sorted. */
function requestFor(names: readonly string[]): ListTopicsRequest {
  const [first = ""] = names;
  if (names.length === 1) return { prefix: first, after: "", limit: 1 };
  let prefix = first;
  while (names.at(-1)?.startsWith(prefix) === false) prefix = prefix.slice(0, -1);
  // `after` is exclusive, so build a string that sorts just before `first`: decrement the last character, and append
  // "~", which sorts after every character that topic names allow.
  const after = `${first.slice(0, -1)}${String.fromCharCode(first.charCodeAt(first.length - 1) - 1)}~`;
  return { prefix, after, limit: limits.unnamedListedPerTopic * names.length };
}

function warnOfPriorities(topic: string): void {
  warnings.once(
    `the topic "${topic}" has priorities, but this client reads only the normal records, in partition 0. ` +
      `To read all records, call client.topic("${topic}", { partition: "all" }); ` +
      "to silence this warning, pass { partition: 0 }.",
    topic,
  );
}

function warnIfSeveral(topic: string, count: number): void {
  if (count === 1) return;
  warnings.once(
    `the topic "${topic}" has ${count} partitions, but this client uses only partition 0. ` +
      `To use all partitions, call client.topic("${topic}", { partition: "all" }); ` +
      "to silence this warning, pass { partition: 0 }.",
    topic,
  );
}
