import { KAFKA_ERROR } from "../../../../src/protocols/kafka/errors.ts";
import type { CommandLine } from "../clients/install.ts";
import { Application } from "./application.ts";
import type { FetchResponse } from "./fetch-tap.ts";

export const PARTITIONS = 2;
/** Each group begins at this committed offset, and resets to offset 0. So an earlier record reveals a reset. */
export const FIRST_OFFSET = 3;

/** A client resets its offset after the first of these errors, and may drop its partition after the others. */
const FORBIDDEN_ERRORS: readonly number[] = [
  KAFKA_ERROR.offsetOutOfRange,
  KAFKA_ERROR.unknownTopicOrPartition,
  KAFKA_ERROR.unknownTopicId,
];

export interface ReaderPlan {
  /** The name of its group, and its client id. */
  readonly name: string;
  /** A program in `readers/`. */
  readonly command: CommandLine;
  readonly settings: readonly string[];
  /** Where it must read: at the follower in its rack, at any follower, or only at the leader. */
  readonly source: "rack" | "spread" | "leader";
  /** False if it goes against the advice of the manual. Its stall is then only measured. */
  readonly mustResume: boolean;
  /** Whether it must return to a follower soon after a fault. Other libraries can stay on the leader for minutes. */
  readonly isRedirectedAgain: boolean;
}

/** A consumer of records whose values are `partition:offset`, and the checks of what it receives. */
export class FollowerReader implements AsyncDisposable {
  readonly plan: ReaderPlan;
  readonly application: Application;
  readonly violations: string[] = [];
  /** For each partition, the server that sent it the newest records. */
  readonly sources: number[] = [];
  /** All servers that have sent it records. */
  readonly allSources: Set<number> = new Set();
  /** When it first printed the record at each offset, by partition. */
  readonly #printedMs: number[][] = Array.from({ length: PARTITIONS }, () =>
    new Array<number>(FIRST_OFFSET).fill(0),
  );

  constructor(plan: ReaderPlan, servers: string) {
    this.plan = plan;
    const command: CommandLine = ["nice", ...plan.command, plan.name, ...plan.settings];
    this.application = new Application(command, servers, (line) => this.#check(line));
  }

  /** The first offset that it has not printed in every partition. */
  get next(): number {
    return Math.min(...this.#printedMs.map(({ length }) => length));
  }

  /** The longest time from an acknowledgement to the output, for the offsets since `from`. */
  stallMs(acknowledgedMs: readonly number[], from: number): number {
    const nowMs = performance.now();
    const delays = this.#printedMs.flatMap((printedMs) =>
      acknowledgedMs.slice(from).map((ms, at) => (printedMs[from + at] ?? nowMs) - ms),
    );
    return Math.max(0, ...delays);
  }

  noteResponse(server: number, { responses }: FetchResponse): void {
    for (const each of responses.flatMap(({ partitions }) => partitions)) {
      if (FORBIDDEN_ERRORS.includes(each.errorCode)) {
        this.violations.push(`server ${server} responded with error ${each.errorCode}`);
      }
      if ((each.records?.length ?? 0) === 0) continue;
      this.sources[each.partitionIndex] = server;
      this.allSources.add(server);
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.application[Symbol.asyncDispose]();
  }

  #check(line: string): void {
    const [partition = -1, offset = -1] = line.split(":").map(Number);
    const printedMs = this.#printedMs[partition];
    if (printedMs === undefined) {
      this.violations.push(`it printed "${line}"`);
      return;
    }
    // A rebalance repeats the records after the last commit, so only a reset or a gap is wrong.
    if (offset < FIRST_OFFSET) this.violations.push(`its offset was reset, so it got ${line}`);
    if (offset > printedMs.length) this.violations.push(`it skipped the record before ${line}`);
    printedMs[offset] ??= performance.now();
  }
}
