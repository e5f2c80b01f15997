import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import kafkajs from "kafkajs";
import type { Admin } from "kafkajs";
import type { Client } from "../../../src/clients/node/index.ts";
import { NumberWriter } from "../support/number-writer.ts";
import type { KafkaMemberName } from "./clients/install.ts";
import { KafkajsMember, ModernPlatformaticMember, PlatformaticMember } from "./kafka-members-js.ts";
import { KcatMember, ProgramMember } from "./kafka-members.ts";
import type {
  Changed,
  GroupMember,
  MemberEvent,
  Membership,
  NumberRecord,
} from "./kafka-members.ts";

export type GroupClientName = KafkaMemberName | "kcat" | "kafkajs" | "platformatic";

export interface GroupRunOptions {
  readonly client: Client;
  /** The addresses for Kafka's clients. */
  readonly servers: string;
  /** The name of the topic and of the group. */
  readonly name: string;
  readonly partitions: number;
}

type JoinOptions = Partial<
  Pick<Membership, "instanceId" | "isCooperative" | "sessionTimeoutMs" | "isModern">
>;

/** Long enough for a member on a busy machine: sessions end only in the test about that. */
const SESSION_MS = 60_000;
const PATIENCE_MS = 120_000;
/** The number of records that a message about a failure names. */
const NAMED_MAX = 5;

/** A topic to which numbers are written all the time, and a consumer group that processes them. */
export class GroupRun implements AsyncDisposable {
  readonly #options: GroupRunOptions;
  writer: NumberWriter;
  readonly #members: GroupMember[] = [];
  readonly #changes = new EventEmitter();
  /** How often each number was processed. */
  readonly #times = new Map<number, number>();
  #misplaced: string | undefined;

  private constructor(options: GroupRunOptions) {
    this.#options = options;
    const { client, name, partitions } = options;
    this.writer = new NumberWriter(client, name, partitions);
  }

  static async start(options: GroupRunOptions): Promise<GroupRun> {
    const { servers, name, partitions } = options;
    const topics = [{ topic: name, numPartitions: partitions }];
    await withAdmin(servers, (admin) => admin.createTopics({ topics }));
    return new GroupRun(options);
  }

  /** Starts a member. It may not have joined the group when this resolves. */
  join(client: KafkaMemberName, options?: JoinOptions): Promise<ProgramMember>;
  join(client: GroupClientName | "confluent-js", options?: JoinOptions): Promise<GroupMember>;
  async join(
    client: GroupClientName | "confluent-js",
    options: JoinOptions = {},
  ): Promise<GroupMember> {
    const { servers, name } = this.#options;
    const membership: Membership = {
      ...{ servers, topic: name, group: name },
      ...{ isCooperative: false, sessionTimeoutMs: SESSION_MS },
      ...options,
    };
    const changed = (event?: MemberEvent): void => {
      if (event?.event === "processed") this.#count(event.records);
      this.#changes.emit("change");
    };
    const member = await start(client, membership, changed);
    this.#members.push(member);
    return member;
  }

  /** Resolves as soon as the condition holds. It is checked after each event of a member. */
  async until(what: string, condition: () => boolean): Promise<void> {
    const late = AbortSignal.timeout(PATIENCE_MS);
    while (!condition()) {
      for (const { problem } of this.#members) if (problem !== undefined) throw problem;
      await once(this.#changes, "change", { signal: late }).catch(() => {
        const states = this.#members.map(({ partitions, records }) => {
          return `partitions ${[...partitions].join(" ")}, ${records.length} records`;
        });
        throw new Error(`not ${what}: ${states.join("; ")}`);
      });
    }
  }

  /**
   * Resolves when each of these members has its share of the partitions, and has processed more. The
   * writer continues between both, if it was stopped.
   */
  async untilShared(...members: readonly GroupMember[]): Promise<void> {
    const { partitions } = this.#options;
    await this.until(`${members.length} members with equal shares`, () =>
      members.every((member) => member.partitions.size === partitions / members.length),
    );
    const all = new Set(members.flatMap((member) => [...member.partitions]));
    assert.equal(all.size, partitions, "each partition has one member");
    this.writer.resume();
    const counts = members.map(({ records }) => records.length);
    await this.until("more records for each member", () =>
      members.every(({ records }, at) => records.length > (counts[at] ?? 0)),
    );
  }

  /** Ends the writer, and resolves with the count of numbers when all are processed. */
  async complete(): Promise<number> {
    const count = await this.writer.stop();
    await this.until(`all ${count} numbers processed`, () => this.#times.size >= count);
    return count;
  }

  /** Replaces the topic after `complete`. When `whileEmpty` resolves, the numbers begin again at 0. */
  async recreateTopic(whileEmpty: () => Promise<void>): Promise<void> {
    const { client, name, partitions } = this.#options;
    await this.writer[Symbol.asyncDispose]();
    await client.deleteTopic(name);
    await client.createTopic(name, { partitions });
    this.#times.clear();
    await whileEmpty();
    this.writer = new NumberWriter(client, name, partitions);
  }

  /** The numbers that were processed more than once. */
  get repeated(): number[] {
    return [...this.#times].filter(([, times]) => times > 1).map(([number]) => number);
  }

  /** Checks that each number was processed once, at its place. */
  assertOnce(): void {
    assert.equal(this.#misplaced, undefined);
    const { repeated } = this;
    const named = repeated.slice(0, NAMED_MAX).join(", ");
    const problem = `${repeated.length} were processed again in ${this.#options.name}: ${named}`;
    assert.equal(repeated.length, 0, problem);
  }

  /** The committed offset of each partition; −1: none. */
  async committed(): Promise<number[]> {
    const { servers, name } = this.#options;
    const [topic] = await withAdmin(servers, async (admin) => {
      for (let left = TRIES; ; left--) {
        try {
          return await admin.fetchOffsets({ groupId: name, topics: [name] });
        } catch (error) {
          // Unlike others, this request is not repeated while the next leader reads the groups.
          if (left === 0 || (error as { retriable?: boolean }).retriable !== true) throw error;
          await sleep(RETRY.initialRetryTime);
        }
      }
    });
    const offsets = topic?.partitions.toSorted((a, b) => a.partition - b.partition) ?? [];
    return offsets.map(({ offset }) => Number(offset));
  }

  /** Checks that the group has committed the end of each partition. */
  async assertCommitted(count: number): Promise<void> {
    const { partitions } = this.#options;
    const ends = Array.from({ length: partitions }, (_, partition) =>
      Math.ceil((count - partition) / partitions),
    );
    assert.deepEqual(await this.committed(), ends);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.writer[Symbol.asyncDispose]();
    await Promise.all(this.#members.map((member) => member[Symbol.asyncDispose]()));
  }

  #count(records: readonly NumberRecord[]): void {
    const { partitions } = this.#options;
    for (const [partition, offset, number] of records) {
      if (number !== offset * partitions + partition) {
        this.#misplaced ??= `${number} is at offset ${offset} of partition ${partition}`;
      }
      this.#times.set(number, (this.#times.get(number) ?? 0) + 1);
    }
  }
}

async function start(
  client: GroupClientName | "confluent-js",
  membership: Membership,
  changed: Changed,
): Promise<GroupMember> {
  if (client === "kafkajs") return await KafkajsMember.join(membership, changed);
  if (client === "platformatic" && membership.isModern === true) {
    return new ModernPlatformaticMember(membership, changed);
  }
  if (client === "platformatic") return await PlatformaticMember.join(membership, changed);
  if (client === "kcat") return new KcatMember(membership, changed);
  return await ProgramMember.join(client, membership, changed);
}

/** Short pauses, because the leader may just have changed. */
const RETRY = { initialRetryTime: 50, maxRetryTime: 1_000, retries: 30 };
const TRIES = 600;

async function withAdmin<T>(servers: string, use: (admin: Admin) => Promise<T>): Promise<T> {
  const { Kafka, logLevel } = kafkajs;
  const brokers = servers.split(",");
  const admin = new Kafka({ brokers, logLevel: logLevel.NOTHING, retry: RETRY }).admin();
  await admin.connect();
  try {
    return await use(admin);
  } finally {
    await admin.disconnect();
  }
}
