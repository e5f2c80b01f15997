import type { AppendAttempt, Operation, Violation } from "../../../sim/checkers/index.ts";
import { DEFAULT_TOPIC, ProglogError } from "../../../src/base/index.ts";
import type { TopicPartition } from "../../../src/base/index.ts";
import type { Client, Topic } from "../../../src/clients/node/index.ts";
import { Journal } from "./journal.ts";
import type { Begun, Outcome, WriterKind } from "./journal.ts";

const FILL = "abcdefghijklmnopqrstuvwxyz".repeat(20);

/** The text of a record: its name, and bytes that are derived from the name. */
export function textOf(name: string, n: number): string {
  return `${name}/${n}:${FILL.slice(n % 26, (n % 26) + ((n * 7919) % 300))}`;
}

/** The name of a record with this text; undefined if no writer sent the text. */
export function nameOf(text: string): string | undefined {
  const end = text.indexOf(":");
  const name = text.slice(0, end);
  const slash = name.lastIndexOf("/");
  return textOf(name.slice(0, slash), Number(name.slice(slash + 1))) === text ? name : undefined;
}

/** The outcome that an error leaves. */
export function outcomeOf(error: unknown): Outcome {
  return ProglogError.from(error).notAppended ? "fail" : "info";
}

/** What a writer appends to, and reports its results to. */
export interface Target {
  /** Part of the names of its records, so that a record in the wrong partition is detected. */
  readonly name: string;
  /** The methods of a client for this partition. */
  on(client: Client): Topic;
  begin(kind: WriterKind, value: string): Begun;
  end(begun: Begun, offset: number, term?: number): void;
  failed(begun: Begun, error: unknown): void;
  violate(rule: string, message: string): void;
  /** Whether a deletion of the topic can have disturbed this append. */
  mayBeDeleted?(begun: Begun): boolean;
}

/**
 * The requests and results of all clients for one partition, in the form that the exact checker
 * needs. Equivalent events are stored once: the first read of a value at an offset, and the last
 * read that found no record there.
 */
export class History implements Target {
  readonly journal: Journal;
  readonly topic: string;
  readonly partition: number;
  readonly violations: Violation[] = [];
  /** The acknowledged records by offset. */
  readonly acknowledged: Map<number, string> = new Map();
  /** The terms in the acknowledgements by offset. */
  readonly terms: Map<number, number> = new Map();
  /** One past the highest offset in any response. */
  next = 0;
  /** The highest offset at which the partition may begin. */
  deletedTo = 0;
  /** The first offset of the erasure that was acknowledged last. */
  lastErased: number | undefined;
  readonly #attempts: AppendAttempt[] = [];
  readonly #reads: Operation[] = [];
  readonly #absent = new Map<number, Operation>();
  readonly #seen = new Map<number, string>();
  /** When the erasure of a record was acknowledged; Infinity: it was requested. */
  readonly #erased = new Map<number, number>();

  constructor(
    journal: Journal = new Journal(),
    { topic, partition }: TopicPartition = { topic: DEFAULT_TOPIC, partition: 0 },
  ) {
    this.journal = journal;
    this.topic = topic;
    this.partition = partition;
  }

  get name(): string {
    return this.topic === DEFAULT_TOPIC ? this.topic : `${this.topic}/${this.partition}`;
  }

  on(client: Client): Topic {
    const { topic, partition } = this;
    return topic === DEFAULT_TOPIC ? client : client.topic(topic, { partition });
  }

  /** A position in the total order of events. */
  moment(): number {
    return this.journal.moment();
  }

  begin(kind: WriterKind, value: string): Begun {
    return this.journal.begin(kind, value);
  }

  end(begun: Begun, outcome: Outcome, term?: number): void {
    this.journal.end(begun, outcome);
    this.note(begun, outcome, term);
  }

  failed(begun: Begun, error: unknown): void {
    this.checkError(error);
    this.end(begun, outcomeOf(error));
  }

  /** Adds the result of an append that the journal has counted. */
  note({ value, invokedAt }: Begun, outcome: Outcome, term?: number): void {
    const name = value.slice(0, value.indexOf(":"));
    const returnedAt = outcome === "info" ? Infinity : this.moment();
    // For every kind of append, the client's own retries may leave at most one copy.
    const sent = { kind: "append", value: name, invokedAt, returnedAt, idempotent: true } as const;
    if (typeof outcome === "string") {
      this.#attempts.push({ ...sent, outcome });
      return;
    }
    this.#attempts.push({ ...sent, outcome: "ok", offset: outcome });
    this.acknowledged.set(outcome, name);
    if (term !== undefined) this.terms.set(outcome, term);
    this.next = Math.max(this.next, outcome + 1);
  }

  /** unknown-topic: a partition that exists for the whole run is never unknown. */
  checkError(error: unknown): void {
    const { code, message } = ProglogError.from(error);
    if (code === "UNKNOWN_LOG") {
      this.violate("unknown-topic", `the topic exists, but a client got: ${message}`);
    }
  }

  /** The content of some records will be erased. Call the result when this is acknowledged. */
  erasing(from: number, to: number): () => void {
    for (let offset = from; offset < to; offset++) {
      if (!this.#erased.has(offset)) this.#erased.set(offset, Infinity);
    }
    return () => {
      const at = this.moment();
      this.lastErased = from;
      for (let offset = from; offset < to; offset++) {
        this.#erased.set(offset, Math.min(at, this.#erased.get(offset) ?? at));
      }
    };
  }

  /** The number of records whose erasure was acknowledged. */
  get erasedCount(): number {
    return [...this.#erased.values()].filter((at) => at < Infinity).length;
  }

  /** The moment at which the erasure of a record was acknowledged, or Infinity. */
  erasedAt(offset: number): number {
    return this.#erased.get(offset) ?? Infinity;
  }

  mayBeErased(offset: number): boolean {
    return this.#erased.has(offset);
  }

  /**
   * A client read this text at this offset. `invokedAt` is set if the reader had to get everything that
   * was acknowledged before.
   */
  saw(offset: number, text: string, invokedAt = 0): void {
    this.journal.read();
    const erasedAt = this.#erased.get(offset);
    if (text === "" && erasedAt !== undefined) return;
    if (erasedAt !== undefined && erasedAt < invokedAt) {
      this.violate("T8", `offset ${offset} was erased, and a reader got ${text.slice(0, 80)}`);
    }
    const name = nameOf(text);
    if (name === undefined) {
      this.violate("R3", `offset ${offset} has bytes that no writer sent: ${text.slice(0, 80)}`);
      return;
    }
    this.next = Math.max(this.next, offset + 1);
    // A later read of the same value gives no new information.
    if (this.#seen.get(offset) === name) return;
    this.#seen.set(offset, name);
    const when = { invokedAt: 0, returnedAt: this.moment() };
    this.#reads.push({ kind: "read", offset, value: name, ...when, linearizable: false });
  }

  /** A linearizable read found no record at this offset. */
  absent(offset: number, invokedAt: number): void {
    this.journal.read();
    this.journal.freshReads++;
    const returnedAt = this.moment();
    const before = this.#absent.get(offset);
    if (before !== undefined && before.invokedAt > invokedAt) return;
    const read = { kind: "read", offset, value: undefined, invokedAt, returnedAt } as const;
    this.#absent.set(offset, { ...read, linearizable: true });
  }

  /** The end of the partition by a linearizable read. */
  tail(next: number, invokedAt: number): void {
    const returnedAt = this.moment();
    this.#reads.push({ kind: "tail", next, invokedAt, returnedAt, linearizable: true });
  }

  /** Records below this offset were deleted, or may have been. */
  deletedBefore(offset: number): void {
    this.deletedTo = Math.max(this.deletedTo, offset);
  }

  violate(rule: string, message: string): void {
    this.journal.violate(rule, message, this.violations);
  }

  operations(): Operation[] {
    return [...this.#attempts, ...this.#reads, ...this.#absent.values()];
  }

  /** The names of the records that are, or were, at each offset. */
  known(): Map<number, string> {
    return new Map([...this.#seen, ...this.acknowledged]);
  }
}
