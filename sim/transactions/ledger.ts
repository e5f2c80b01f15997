/**
 * The committed log, from the messages between replicas, and what it means by Kafka's rules. It uses no
 * code of the log. The rules of the subject:
 *
 * - K1: one entry ends a transaction, with the same result in all its partitions and its group.
 * - K2: a filtered read returns no open or aborted record, and omits no committed one. A Fetch skips only erased
 *   records, and never returns them empty (`readers.ts`).
 * - K3: an acknowledged commit has exactly the records that its producer sent in it.
 * - K4: each input is once in the output, and a stable offset of the group is the next input.
 * - K5: under a stable leader, a transaction ends within its timeout (`run.ts`).
 * - K6: retention does not pass an open transaction.
 * - K7: a producer gets only errors that it can handle (`producer.ts`).
 *
 * T4 compares the tables of replicas at equal indexes, with the transactions in them.
 */
import { CommittedChain, type Report } from "../checkers/index.ts";
import { labelOf, type EntryFacts, type PartFacts, type Position } from "./entries.ts";

/** Workers commit offsets for `input`. Their records for `output` begin with `worker:input`. */
export const TOPICS = { input: "in", output: "out", brief: "brief" } as const;

export interface Transaction {
  readonly producerId: number;
  readonly batches: Batch[];
  /** The last offset that is stored as pending. */
  pending: Position | undefined;
  /** Infinity while it is open. */
  endIndex: number;
  isCommitted: boolean;
}

export interface Batch extends PartFacts {
  readonly index: number;
  readonly of: Partition;
  /** Undefined for markers, and outside of transactions. */
  readonly transaction: Transaction | undefined;
}

export interface Partition {
  readonly topic: string;
  readonly number: number;
  readonly batches: Batch[];
  readonly erased: { readonly from: number; readonly to: number }[];
}

/** A batch as its producer knows it. `from` is negative if the answer had no offset. */
export interface SentBatch {
  readonly topic: string;
  readonly partition: number;
  readonly from: number;
  readonly values: readonly string[];
}

export class Ledger extends CommittedChain<EntryFacts> {
  /** By producer id. */
  readonly open: Map<number, Transaction> = new Map();
  readonly ended = { commits: 0, aborts: 0, records: 0 };
  readonly #report: Report;
  /** By topic id, also of deleted topics. */
  readonly #topics = new Map<number, Partition[]>();
  readonly #deleted = new Set<number>();
  /** By worker. */
  readonly #next = new Map<number, number>();
  /** By the label of their offset. */
  readonly #commits = new Map<string, Transaction>();

  constructor(report: Report) {
    super();
    this.#report = report;
  }

  partition(topicId: number, partition: number): Partition | undefined {
    return this.#topics.get(topicId)?.[partition];
  }

  /** The number of a worker's inputs that are in the output. */
  nextInput(worker: number): number {
    return this.#next.get(worker) ?? 0;
  }

  /** The first offset of the oldest transaction that was open at an index; Infinity if none was. */
  firstOpenOffset({ batches }: Partition, atIndex: number): number {
    const isOpen = ({ index, transaction }: Batch): boolean =>
      index <= atIndex && (transaction?.endIndex ?? 0) > atIndex;
    return batches.find(isOpen)?.from ?? Infinity;
  }

  /** K3: a producer was told that its transaction with these batches and this offset is committed. */
  acknowledged(position: Position, sent: readonly SentBatch[]): void {
    // A topic that is created again knows no sequences, so it accepts a repeated batch.
    const counts = (topic: string): boolean => this.#deleted.size === 0 || topic === TOPICS.output;
    const hasOffsets = sent.every(({ from }) => from >= 0);
    const describe = (batches: readonly SentBatch[]): string =>
      batches
        .filter(({ topic }) => counts(topic))
        .map(({ topic, partition, from, values }) => {
          return `${topic}-${partition}${hasOffsets ? `@${from}` : ""} ${values.map(inputOf).join()}`;
        })
        .sort()
        .join("; ");
    const stored = this.#commits.get(labelOf(position))?.batches ?? [];
    const found = describe(
      stored.map(({ of, partition, from, values }) => {
        return { topic: of.topic, partition, from, values: [...values.values()].map(String) };
      }),
    );
    if (found === describe(sent)) return;
    const what = `the acknowledged commit ${labelOf(position)}`;
    this.#report("K3", `${what} has "${found}", but "${describe(sent)}" was sent`);
  }

  protected override apply(facts: EntryFacts): void {
    switch (facts.kind) {
      case "create": {
        const partitions = Array.from({ length: facts.partitions }, (_, number) => {
          return { topic: facts.name, number, batches: [], erased: [] };
        });
        this.#topics.set(this.index, partitions);
        break;
      }
      case "delete":
        this.#deleted.add(facts.topicId);
        break;
      case "remove":
        for (const { topicId, partition, offset } of facts.removals) {
          this.#checkRemoval(this.partition(topicId, partition), offset);
        }
        for (const range of facts.erasures ?? []) {
          this.partition(range.topicId, range.partition)?.erased.push(range);
        }
        break;
      case "append":
        for (const part of facts.parts) this.#add(part);
        if (facts.parts.some(({ marker, positions }) => marker ?? positions.length > 0)) {
          this.#report(
            "K1",
            `entry ${this.index} has a marker or offsets, but ends no transaction`,
          );
        }
        break;
      case "add":
      case "offsets": {
        const transaction = this.#opened(facts.producerId);
        transaction.pending = facts.positions.at(-1) ?? transaction.pending;
        break;
      }
      case "end":
        this.#end(this.#opened(facts.producerId), facts.parts);
        break;
      case "init":
      case "change":
        break;
    }
  }

  #opened(producerId: number): Transaction {
    let transaction = this.open.get(producerId);
    if (transaction === undefined) {
      const endIndex = Infinity;
      transaction = { producerId, batches: [], pending: undefined, endIndex, isCommitted: false };
      this.open.set(producerId, transaction);
    }
    return transaction;
  }

  #add(part: PartFacts): void {
    const { index } = this;
    const of = this.partition(part.topicId, part.partition);
    if (of === undefined || part.from !== (of.batches.at(-1)?.to ?? 0)) {
      this.#report("T5", `entry ${index} does not continue its partition of topic ${part.topicId}`);
      return;
    }
    const { producerId, marker } = part;
    const transaction =
      producerId === undefined || marker !== undefined ? undefined : this.#opened(producerId);
    const batch = { index, of, transaction, ...part };
    of.batches.push(batch);
    transaction?.batches.push(batch);
  }

  #end(transaction: Transaction, parts: readonly PartFacts[]): void {
    for (const part of parts) this.#add(part);
    const markers = parts.filter(({ marker }) => marker !== undefined);
    const position = parts.flatMap(({ positions }) => positions).at(-1);
    const isCommitted = markers.some(({ marker }) => marker === "commit");
    const fail = (what: string): void =>
      this.#report("K1", `entry ${this.index} ends a transaction ${what}`);
    const isMarked = ({ topicId, partition }: Batch): boolean =>
      this.#deleted.has(topicId) ||
      markers.some((marker) => marker.topicId === topicId && marker.partition === partition);
    if (!transaction.batches.every(isMarked)) fail("without a marker for each partition");
    if (new Set(markers.map(({ marker }) => marker)).size > 1) fail("with two results");
    // Workers commit only after their records and their offset were acknowledged.
    if (isCommitted !== (position !== undefined)) {
      fail(isCommitted ? "with a commit of its records only" : "with a commit of its offset only");
    }
    transaction.endIndex = this.index;
    transaction.isCommitted = isCommitted;
    this.open.delete(transaction.producerId);
    this.ended[isCommitted ? "commits" : "aborts"] += 1;
    if (isCommitted && position !== undefined) this.#commit(transaction, position);
  }

  #commit(transaction: Transaction, position: Position): void {
    const { worker, next } = position;
    const from = this.nextInput(worker);
    const inputs = Array.from({ length: next - from }, (_, i) => `${worker}:${from + i}`);
    const outputs = transaction.batches
      .filter(({ of }) => of.topic === TOPICS.output)
      .flatMap(({ values }) => [...values.values()].map((value) => inputOf(value ?? "")));
    if (inputs.sort().join() !== outputs.sort().join()) {
      const what = `entry ${this.index} moves the offset of worker ${worker} from ${from} to ${next}`;
      this.#report("K4", `${what}, with the outputs "${outputs.join()}"`);
    }
    this.ended.records += outputs.length;
    this.#next.set(worker, next);
    this.#commits.set(labelOf(position), transaction);
  }

  /** Only retention removes records of `brief`. */
  #checkRemoval(partition: Partition | undefined, offset: number): void {
    if (partition?.topic !== TOPICS.brief) return;
    const first = this.firstOpenOffset(partition, this.index);
    if (offset <= first) return;
    const what = `entry ${this.index} removes the records below ${offset}`;
    this.#report("K6", `${what}, but an open transaction begins at ${first}`);
  }
}

/** A value without its padding. */
export function inputOf(value: string): string {
  return value.trimEnd();
}
