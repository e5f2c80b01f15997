/**
 * Members of consumer groups, with Kafka clients of several languages and one interface.
 *
 * `clients/groups` has a program for each client of another language. Its first line of input
 * is a `Membership` in JSON, and the end of its input means that it must leave. It prints a
 * `MemberEvent` in each line. For `java` and `franz-go`, each further line of input lists the partitions to pause.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import type { ChildProcessByStdio } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { cleanEnvironment } from "../../support/program.ts";
import { until } from "../../support/until.ts";
import { installMember } from "./clients/install.ts";
import type { CommandLine, KafkaMemberName } from "./clients/install.ts";

export const HEARTBEAT_MS = 500;

export interface Membership {
  /** Addresses, separated by commas. */
  readonly servers: string;
  readonly topic: string;
  readonly group: string;
  /** The name of a static member. Only for `java` and `confluent`. */
  readonly instanceId?: string;
  /** Keep partitions during a rebalance, with the assignor "cooperative-sticky". The same clients. */
  readonly isCooperative: boolean;
  readonly sessionTimeoutMs: number;
  /** `group.protocol=consumer`, in place of the two above. For `java`, `confluent`, `confluent-js`, `franz-go` and `platformatic`. */
  readonly isModern?: boolean;
}

/** A record with a number as its value. */
export type NumberRecord = readonly [partition: number, offset: number, number: number];

export type MemberEvent =
  /** The member got these partitions in addition, or gave them back. */
  | { readonly event: "assigned" | "revoked"; readonly partitions: readonly number[] }
  /** Exactly these partitions are paused now. */
  | { readonly event: "paused"; readonly partitions: readonly number[] }
  | { readonly event: "processed"; readonly records: readonly NumberRecord[] }
  /** The server has confirmed a commit. Only from `java` and `confluent`. */
  | {
      readonly event: "committed";
      readonly offsets: readonly (readonly [partition: number, offset: number])[];
    };

/** Called after each event, and when the member has failed. */
export type Changed = (event?: MemberEvent) => void;

/** A member, as its events describe it. */
export abstract class GroupMember implements AsyncDisposable {
  readonly partitions: Set<number> = new Set();
  /** All partitions that it has ever given back, in this order. */
  readonly revoked: number[] = [];
  /** The number of events about partitions: each rebalance has one or more. */
  changes = 0;
  readonly records: NumberRecord[] = [];
  /** The last confirmed commit of each partition. */
  readonly committed: Map<number, number> = new Map();
  paused: readonly number[] = [];
  problem: Error | undefined;
  readonly #changed: Changed;

  constructor(changed: Changed) {
    this.#changed = changed;
  }

  /** Leaves the group, and resolves when the client is closed. */
  abstract leave(): Promise<void>;

  /** Ends a member after a failed test, too. */
  abstract [Symbol.asyncDispose](): Promise<void>;

  protected take(event: MemberEvent): void {
    switch (event.event) {
      case "assigned":
        this.changes += 1;
        for (const partition of event.partitions) this.partitions.add(partition);
        break;
      case "revoked":
        this.changes += 1;
        for (const partition of event.partitions) this.partitions.delete(partition);
        this.revoked.push(...event.partitions);
        break;
      case "paused":
        this.paused = event.partitions;
        break;
      case "processed":
        this.records.push(...event.records);
        break;
      case "committed":
        for (const [partition, offset] of event.offsets) this.committed.set(partition, offset);
    }
    this.#changed(event);
  }

  /** For clients that tell all partitions after each rebalance. */
  protected replace(partitions: readonly number[]): void {
    this.take({ event: "revoked", partitions: [...this.partitions] });
    this.take({ event: "assigned", partitions });
  }

  protected fail(problem: Error): void {
    this.problem ??= problem;
    this.#changed();
  }
}

/** A member in its own process. */
export abstract class ProcessMember extends GroupMember {
  protected readonly child: ChildProcessByStdio<Writable, Readable, Readable>;
  readonly #ended: Promise<number | null>;
  #isEnding = false;
  #said = "";

  constructor([program, ...args]: CommandLine, changed: Changed) {
    super(changed);
    const stdio: ["pipe", "pipe", "pipe"] = ["pipe", "pipe", "pipe"];
    this.child = spawn(program, args, { env: cleanEnvironment(), stdio });
    this.child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.#said = (this.#said + text).slice(-100_000);
    });
    // A process that has ended is reported below.
    this.child.stdin.on("error", () => undefined);
    this.#ended = once(this.child, "close").then(([code]) => code as number | null);
    void this.#ended.then((code) => {
      if (!this.#isEnding) this.fail(new Error(`a member ended (${code}): ${this.#said}`));
    });
  }

  /** The end of the client's log. */
  get log(): string {
    return this.#said;
  }

  async leave(): Promise<void> {
    this.#isEnding = true;
    this.askToLeave();
    assert.equal(await this.#ended, 0, this.#said);
  }

  /** Ends the process without a word to the server. */
  async kill(): Promise<void> {
    this.#isEnding = true;
    this.child.kill("SIGKILL");
    await this.#ended;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
  }

  protected abstract askToLeave(): void;
}

/** A member with one of our programs. */
export class ProgramMember extends ProcessMember {
  private constructor(command: CommandLine, membership: Membership, changed: Changed) {
    super(command, changed);
    this.child.stdin.write(`${JSON.stringify(membership)}\n`);
    createInterface({ input: this.child.stdout }).on("line", (line) => {
      this.take(JSON.parse(line) as MemberEvent);
    });
  }

  static async join(
    client: KafkaMemberName | "confluent-js",
    membership: Membership,
    changed: Changed,
  ): Promise<ProgramMember> {
    return new ProgramMember(await installMember(client), membership, changed);
  }

  /** Pauses these partitions, and resumes all others. Only for `java` and `franz-go`. */
  async setPaused(partitions: readonly number[]): Promise<void> {
    this.child.stdin.write(`${JSON.stringify(partitions)}\n`);
    await until(
      () => this.paused.join() === partitions.join(),
      "the member did not confirm its paused partitions",
    );
  }

  protected askToLeave(): void {
    this.child.stdin.end();
  }
}

const KCAT_REBALANCE = /^% Group .* rebalanced .*: (assigned|revoked): (.*)$/;

/** A member with Debian's command line, which has an older version of librdkafka. */
export class KcatMember extends ProcessMember {
  constructor({ servers, topic, group, sessionTimeoutMs }: Membership, changed: Changed) {
    const settings = [
      ...["auto.offset.reset=earliest", `session.timeout.ms=${sessionTimeoutMs}`],
      `heartbeat.interval.ms=${HEARTBEAT_MS}`,
    ];
    const options = ["-b", servers, "-u", "-f", "%p %o %s\n"];
    options.push(...settings.flatMap((each) => ["-X", each]));
    super(["kcat", "-G", group, ...options, topic], changed);
    createInterface({ input: this.child.stdout }).on("line", (line) => {
      const [partition = -1, offset = -1, number = -1] = line.split(" ").map(Number);
      this.take({ event: "processed", records: [[partition, offset, number]] });
    });
    createInterface({ input: this.child.stderr }).on("line", (line) => {
      const [, event, list = ""] = KCAT_REBALANCE.exec(line) ?? [];
      if (event !== "assigned" && event !== "revoked") return;
      const partitions = Array.from(list.matchAll(/\[(\d+)\]/g), ([, each]) => Number(each));
      this.take({ event, partitions });
    });
  }

  protected askToLeave(): void {
    this.child.kill("SIGTERM");
  }
}
