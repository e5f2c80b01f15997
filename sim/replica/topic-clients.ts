import { below, chance, encodeBatch } from "../../src/base/index.ts";
import type {
  AppendResponse,
  AppendTarget,
  ProducerIdentity,
  Random,
  RecordInput,
  TopicPartition,
} from "../../src/base/index.ts";
import { recordsAt } from "../../src/cluster/replica/index.ts";
import type { Replica } from "../../src/cluster/replica/index.ts";
import { checkDrain, checkTopicHistory } from "../checkers/index.ts";
import type { TopicAttempt, TopicRead, TopicRecord, Violation } from "../checkers/index.ts";
import { appendOutcome, recordsIn } from "../harness/index.ts";
import type { Clients, Guests, Outcome, Play } from "../harness/index.ts";
import type { ReplicaCluster } from "./cluster.ts";
import { drainPartition } from "./drain-partition.ts";
import type { ReplicaMachine } from "./machine.ts";

/** The partitions that each topic has at first. */
const TOPICS = { orders: 1, stock: 2, events: 1, audit: 1, clicks: 2 } as const;
const NAMES = Object.keys(TOPICS) as (keyof typeof TOPICS)[];
const PRODUCERS = 2;
const PRODUCER_PAUSE_MS = 300;
const CHANGES_PER_MINUTE = 40;
const READ_BYTES = 4_096;

type Asked = Outcome<{ readonly baseOffset: number }>;

/** An attempt to erase records. */
interface Erasing {
  readonly topicId: number;
  readonly partition: number;
  readonly from: number;
  readonly to: number;
  /** Infinity as long as it is not acknowledged. */
  acknowledgedAt: number;
}

interface Session {
  readonly identity: ProducerIdentity;
  /** By topic and partition. */
  readonly sequences: Map<string, number>;
}

/** Clients that create, change and delete topics, append to them and read them. */
export class TopicClients implements Guests {
  readonly #clients: Clients<ReplicaMachine>;
  readonly #cluster: ReplicaCluster;
  readonly #random: Random;
  readonly #attempts: TopicAttempt[] = [];
  readonly #reads: TopicRead[] = [];
  readonly #erasings: Erasing[] = [];
  #values = 0;
  #groups = 0;

  constructor(clients: Clients<ReplicaMachine>, cluster: ReplicaCluster) {
    this.#clients = clients;
    this.#cluster = cluster;
    this.#random = cluster.world.random("topics");
    clients.repeat(60 * cluster.swarm.load, () => this.#operate());
    clients.repeat(CHANGES_PER_MINUTE, () => this.#change());
    for (let i = 1; i <= PRODUCERS; i++) this.#produce(`t${i}`, undefined);
  }

  /** The number of acknowledged records. */
  get acknowledged(): number {
    return this.#attempts.filter(({ attempt }) => attempt.outcome === "ok").length;
  }

  #operate(): void {
    const draw = below(this.#random, 10);
    if (draw < 5) this.#append();
    else if (draw < 6) this.#appendAll();
    else this.#read(draw < 8);
  }

  #target(): AppendTarget {
    const topic = NAMES[below(this.#random, NAMES.length)] as keyof typeof TOPICS;
    const partition = below(this.#random, TOPICS[topic]);
    return { topic, partition, create: partition === 0 && chance(this.#random, 0.2) };
  }

  /** One to three values; some are long, so that topics have several rows in an index. */
  #newValues(): string[] {
    return Array.from({ length: 1 + below(this.#random, 3) }, () => {
      this.#values += 1;
      return `t${this.#values}`.padEnd(chance(this.#random, 0.2) ? 700 : 0, ".");
    });
  }

  #append(): void {
    const to = this.#target();
    const values = this.#newValues();
    const invokedAt = this.#clients.recorder.moment();
    this.#clients.ask(
      ({ replica }) => this.#send(replica, to, values),
      (outcome) => this.#record(to, values, invokedAt, outcome),
    );
  }

  /** One value is a record, two are records that share a proposal, and more are a batch. */
  async #send(replica: Replica, to: AppendTarget, values: string[]): Promise<AppendResponse> {
    if (values.length > 2) return replica.appends.appendBatch(batchOf(values), { to });
    const records = values.map((each) => ({ value: new TextEncoder().encode(each) }));
    if (records.length === 1) return replica.appends.append(records[0] as RecordInput, { to });
    const answers = await replica.appends.appendRecords(records, { to });
    const [first, second] = answers as [AppendResponse, AppendResponse];
    if (second.baseOffset !== first.baseOffset + 1) {
      const offsets = `${first.baseOffset} and ${second.baseOffset}`;
      this.#cluster.report("S1", `two records of one proposal got the offsets ${offsets}`);
    }
    return first;
  }

  /** Appends to two partitions, which may be the same one. */
  #appendAll(): void {
    const batches = [0, 1].map(() => ({ to: this.#target(), values: this.#newValues() }));
    const group = ++this.#groups;
    const invokedAt = this.#clients.recorder.moment();
    this.#clients.ask(
      ({ replica }) =>
        replica.appends.appendAll(
          batches.map(({ to, values }) => ({ to, batch: batchOf(values) })),
        ),
      (outcome) => {
        for (const [i, { to, values }] of batches.entries()) {
          const baseOffset = "value" in outcome ? (outcome.value[i]?.baseOffset ?? NaN) : NaN;
          const own = "value" in outcome ? { value: { baseOffset } } : outcome;
          this.#record(to, values, invokedAt, own, { group });
        }
      },
    );
  }

  #record(
    { topic, partition }: AppendTarget,
    values: readonly string[],
    invokedAt: number,
    outcome: Asked,
    { idempotent = false, group }: { idempotent?: boolean; group?: number } = {},
  ): void {
    const result = appendOutcome(outcome);
    const returnedAt = result === "info" ? Infinity : this.#clients.recorder.moment();
    values.forEach((value, i) => {
      const sent = { kind: "append", value, invokedAt, returnedAt, idempotent } as const;
      const attempt =
        typeof result === "string"
          ? { ...sent, outcome: result }
          : { ...sent, outcome: "ok" as const, offset: result + i };
      this.#attempts.push({ topic, partition, group, attempt });
    });
  }

  /**
   * Appends one record after the other, each with the same stamp until the outcome is known. The
   * sequences of each partition begin at 0, and go on when a deleted topic is created again.
   */
  #produce(name: string, session: Session | undefined): void {
    this.#clients.later(PRODUCER_PAUSE_MS, () => {
      if (session === undefined) {
        this.#clients.ask(
          ({ replica }) => replica.appends.createProducer(name),
          (outcome) => {
            const identity = "value" in outcome ? outcome.value : undefined;
            this.#produce(name, identity && { identity, sequences: new Map() });
          },
        );
        return;
      }
      const { identity, sequences } = session;
      const to = this.#target();
      const key = `${to.topic}/${to.partition}`;
      const sequence = sequences.get(key) ?? 0;
      const value = `${name}.${identity.id}.${identity.epoch}/${key}#${sequence}`;
      const invokedAt = this.#clients.recorder.moment();
      this.#clients.ask(
        ({ replica }) => {
          const stamp = { ...identity, sequence };
          return replica.appends.append({ value: new TextEncoder().encode(value) }, { stamp, to });
        },
        (outcome) => {
          this.#record(to, [value], invokedAt, outcome, { idempotent: true });
          if ("value" in outcome) sequences.set(key, sequence + 1);
          this.#produce(name, this.#isOver(value, outcome) ? undefined : session);
        },
      );
    });
  }

  /** Whether a producer must be created again. */
  #isOver(value: string, outcome: Asked): boolean {
    if ("value" in outcome || outcome.failed === "timeout") return false;
    const { code, message } = outcome.failed;
    if (code === "SEQUENCE_GAP" || code === "DUPLICATE_SEQUENCE") {
      this.#cluster.report("T6", `"${value}" was refused: ${message}`);
    }
    return code === "PRODUCER_FENCED" || code === "UNKNOWN_PRODUCER";
  }

  /** Creates, deletes or changes a topic, or removes some of its records. */
  #change(): void {
    const { topic: name, partition } = this.#target();
    const partitions = TOPICS[name as keyof typeof TOPICS];
    const draw = below(this.#random, 10);
    const share = below(this.#random, 100) / 100;
    this.#clients.ask(
      async ({ replica }) => {
        const id = replica.topicTable.named(name)?.id;
        if (id === undefined) {
          await replica.appends.changeTopic({ kind: "create", name, partitions });
        } else if (draw < 3) {
          await replica.appends.changeTopic({
            kind: "delete",
            name,
            ifEmptyId: draw === 0 ? id : undefined,
          });
        } else if (draw < 5) {
          const settings = { "retention.bytes": draw === 3 ? "2000" : "" };
          await replica.appends.changeTopic({ kind: "set", name, partitions, settings });
        } else {
          const { lowestOffset = 0, highWatermark = 0 } =
            recordsAt(replica, { topic: name, partition }) ?? {};
          const offset = lowestOffset + Math.floor(share * (highWatermark - lowestOffset + 1));
          if (draw < 8) {
            await replica.retention.removeBefore({ topic: name, partition }, offset);
          } else if (offset < highWatermark) {
            await this.#erase(replica, { topic: name, partition }, offset);
          }
        }
      },
      () => undefined,
    );
  }

  async #erase(replica: Replica, of: TopicPartition, from: number): Promise<void> {
    const id = (): number | undefined => replica.topicTable.named(of.topic)?.id;
    const topicId = id();
    if (topicId === undefined) return;
    const { partition } = of;
    const to = Math.min(from + 3, recordsAt(replica, of)?.highWatermark ?? 0);
    const erasing = { topicId, partition, from, to, acknowledgedAt: Infinity };
    this.#erasings.push(erasing);
    await replica.eraser.eraseRecords(of, { from, to });
    // Otherwise, the topic was deleted and created again, and the records of the new one are erased.
    if (id() === topicId) erasing.acknowledgedAt = this.#clients.recorder.moment();
  }

  /** T8: after an erasure, no reader gets the content. Only an erasure removes it. */
  #checkErased({ topicId, partition, operation }: TopicRead): void {
    if (operation.kind !== "read") return;
    const { offset, value, invokedAt, linearizable } = operation;
    const erasings = this.#erasings.filter(
      (each) => each.partition === partition && each.from <= offset && offset < each.to,
    );
    const where = `offset ${offset} of topic ${topicId}/${partition}`;
    if (value === "" && erasings.length === 0) {
      this.#cluster.report("T8", `${where} has no content, and was not erased`);
    }
    const isErased = erasings.some(
      (each) => each.topicId === topicId && each.acknowledgedAt < invokedAt,
    );
    if (value !== "" && isErased && linearizable) {
      this.#cluster.report("T8", `${where} was erased, and a reader got "${value ?? "?"}"`);
    }
  }

  /** Reads the end of a partition, or records from a random offset on. */
  #read(isLinearizable: boolean): void {
    const to = this.#target();
    const share = chance(this.#random, 0.4) ? 1 : below(this.#random, 1_000) / 1_000;
    const invokedAt = this.#clients.recorder.moment();
    this.#clients.ask(
      ({ replica }) => this.#readFrom(replica, to, share, invokedAt, isLinearizable),
      (outcome) => {
        if (!("value" in outcome)) return;
        const returnedAt = this.#clients.recorder.moment();
        for (const read of outcome.value) {
          this.#checkErased(read);
          if (read.operation.kind === "read" && read.operation.value === "") continue;
          this.#reads.push({ ...read, operation: { ...read.operation, returnedAt } });
        }
      },
      isLinearizable ? 0.4 : 0,
    );
  }

  async #readFrom(
    replica: Replica,
    to: AppendTarget,
    share: number,
    invokedAt: number,
    linearizable: boolean,
  ): Promise<readonly TopicRead[]> {
    if (linearizable) await replica.readBarrier();
    const records = recordsAt(replica, to);
    if (records === undefined) return [];
    const { topicId, partition, lowestOffset, highWatermark: next } = records;
    const place = { topicId, partition };
    const times = { invokedAt, returnedAt: invokedAt, linearizable };
    if (share === 1) return [{ ...place, operation: { kind: "tail", next, ...times } }];
    const from = lowestOffset + Math.floor(share * (next - lowestOffset));
    const read = recordsIn(await replica.reader(records).read(from, READ_BYTES), from);
    const gap = read.findIndex(({ offset }, i) => offset !== from + i);
    if (gap >= 0) {
      const message = `a read of "${to.topic}" from ${from} returned ${read[gap]?.offset ?? "?"} instead of ${from + gap}`;
      this.#cluster.report("S1", message);
    }
    return read.map(({ offset, value }) => {
      return { ...place, operation: { kind: "read", offset, value, ...times } };
    });
  }

  /** Reads all topics of all members, and compares everything with the committed entries. */
  async judge(play: Play): Promise<readonly Violation[]> {
    const { topicLog } = this.#cluster;
    await play.until("all members agree after the last read", () => this.#cluster.hasConverged());
    const leader = this.#cluster.leader();
    if (topicLog === undefined || leader?.log === undefined || play.violations.length > 0) {
      return [];
    }
    const { lastIndex, lastTerm } = leader.log;
    const records = topicLog.replay(lastIndex, lastTerm);
    const endsAt = this.#clients.recorder.moment();
    const violations = checkTopicHistory(this.#attempts, this.#reads, records, endsAt);
    if (violations.length > 0) return violations;
    for (const topic of leader.replica?.topicTable.all ?? []) {
      for (const { partition } of topic.partitions) {
        violations.push(...(await this.#drain(play, { topic: topic.name, partition }, records)));
      }
    }
    return violations;
  }

  async #drain(
    play: Play,
    to: AppendTarget,
    records: readonly TopicRecord[],
  ): Promise<readonly Violation[]> {
    const members = this.#cluster.members();
    const ownId = members[0]?.replica?.topicTable.named(to.topic)?.id;
    const holdings = await drainPartition(play, members, to);
    if (holdings === undefined) {
      return [{ rule: "I11", message: `the topic "${to.topic}" cannot be read completely` }];
    }
    const known = records.filter(
      ({ topicId, partition }) => topicId === ownId && partition === to.partition,
    );
    const values = new Map(known.map(({ offset, value, erased }) => [offset, erased ? "" : value]));
    return checkDrain(holdings, known.length, values).map(({ rule, message }) => {
      return { rule, message: `topic "${to.topic}", partition ${to.partition}: ${message}` };
    });
  }
}

function batchOf(values: readonly string[]): Uint8Array {
  const records = values.map((value) => ({ value: new TextEncoder().encode(value) }));
  return encodeBatch(records, { nowMs: 1 });
}
