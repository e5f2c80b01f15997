import type { Journal } from "./journal.ts";

/** The topic in which transactions, consumers, Kafka's groups, erasure and deletion meet. */
export const PAYMENTS = "payments";
export const PAYMENT_PARTITIONS = 2;
export const TRANSACTION_TIMEOUT_MS = 10_000;

/** The value of a record of `payments`. The last two fields direct the handler of a consumer. */
export interface Payment {
  readonly key: string;
  /** From 0 for each key. */
  readonly number: number;
  readonly workMs: number;
  readonly fails: "never" | "once" | "always";
}

/** `committing`: the commit was requested, and its outcome is unknown. */
type State = "open" | "committing" | "committed";

/** A transaction has one payment in each partition, with a key of its own. */
export const keyOf = (transaction: string, partition: number): string =>
  `${transaction}@${partition}`;
const transactionOf = (key: string): string => key.split("@")[0] ?? "";
const nameOf = ({ key, number }: Pick<Payment, "key" | "number">): string => `${key}#${number}`;

/**
 * What clients know about `payments`.
 *
 * - uncommitted-read: no reader gets a record of a transaction whose commit was not requested.
 * - partial-transaction: each reader gets all acknowledged records, and all records of a transaction or none.
 * - record-moved: a record has one place.
 * - erased-read: a linearizable read does not return a record whose erasure was acknowledged before.
 */
export class Ledger {
  /** The offset below which a reader needs no record any more: by reader and partition. */
  readonly needed: Map<string, number[]> = new Map();
  /** For each partition, the offset of the record whose erasure was acknowledged last. */
  readonly lastErased: number[] = [];
  readonly #journal: Journal;
  readonly #states = new Map<string, State>();
  /** The number of acknowledged payments of each key outside of transactions. */
  readonly #counts = new Map<string, number>();
  readonly #places = new Map<string, string>();
  readonly #got = new Map<string, Set<string>>();
  readonly #erasable: Erasable[] = [];
  readonly #erasedKeys = new Set<string>();
  /** When the erasure of a record was acknowledged; Infinity: it was requested. */
  readonly #erasedPlaces = new Map<string, number>();

  constructor(journal: Journal) {
    this.#journal = journal;
  }

  /** Records are not deleted before this reader allows it in the result. */
  addReader(reader: string): number[] {
    const offsets = new Array<number>(PAYMENT_PARTITIONS).fill(0);
    this.needed.set(reader, offsets);
    return offsets;
  }

  acknowledge({ key, number }: Payment): void {
    this.#counts.set(key, Math.max(this.#counts.get(key) ?? 0, number + 1));
  }

  /** A transaction that is aborted, or left to the server, stays `open`. */
  setState(transaction: string, state: State): void {
    this.#states.set(transaction, state);
  }

  /** A reader got a trace of a transaction: a record, an output or an offset. */
  sawTransaction(reader: string, key: string): void {
    const transaction = transactionOf(key);
    const state = this.#states.get(transaction);
    if (state === "committing") this.#states.set(transaction, "committed");
    if (state !== "open") return;
    this.#journal.violate(
      "uncommitted-read",
      `${reader} got ${key}, whose transaction is open or aborted`,
    );
  }

  isCommitted(transaction: string): boolean {
    return this.#states.get(transaction) === "committed";
  }

  /** `text` is empty for an erased record. */
  saw(reader: string, partition: number, offset: number, text: string): void {
    const place = `${partition}:${offset}`;
    if (text === "") {
      if (!this.#erasedPlaces.has(place)) {
        this.#journal.violate("partial-transaction", `${reader} got no content at ${place}`);
      }
      return;
    }
    const payment = JSON.parse(text) as Payment;
    const name = nameOf(payment);
    const { key } = payment;
    this.sawTransaction(reader, key);
    const known = this.#places.get(name);
    if (known === undefined) {
      this.#places.set(name, place);
      if (this.#states.has(transactionOf(key))) this.#erasable.push({ key, partition, offset });
    } else if (known !== place) {
      this.#journal.violate(
        "record-moved",
        `${reader} got ${name} at ${place}, but it is at ${known}`,
      );
    }
    this.#got.set(reader, (this.#got.get(reader) ?? new Set<string>()).add(name));
  }

  /** The newest record of a transaction. From now on, readers may miss it. */
  takeForErasure(): Erasable | undefined {
    const record = this.#erasable.pop();
    if (record === undefined) return undefined;
    this.#erasedKeys.add(record.key);
    this.#erasedPlaces.set(`${record.partition}:${record.offset}`, Infinity);
    return record;
  }

  acknowledgeErasure({ partition, offset }: Erasable): void {
    this.#erasedPlaces.set(`${partition}:${offset}`, this.#journal.moment());
    this.lastErased[partition] = offset;
  }

  /** The moment at which the erasure of a record was acknowledged, or Infinity. */
  erasedAt(partition: number, offset: number): number {
    return this.#erasedPlaces.get(`${partition}:${offset}`) ?? Infinity;
  }

  /** The result of a linearizable read after the acknowledgement of the erasure. */
  checkErased({ key }: Erasable, text: string): void {
    if (text !== "") {
      this.#journal.violate("erased-read", `${key} was erased, and a reader got ${text}`);
    }
  }

  /** The answer to an erasure of a record's key. No other record has that key. */
  checkErasedKey({ key }: Erasable, count: number): void {
    if (count > 1) {
      this.#journal.violate("record-moved", `the erasure of ${key} has found ${count} records`);
    }
  }

  /** The number of payments of each key that every reader must get. */
  expected(): Map<string, number> {
    const counts = new Map(this.#counts);
    for (const [transaction, state] of this.#states) {
      if (state !== "committed") continue;
      for (let at = 0; at < PAYMENT_PARTITIONS; at++) counts.set(keyOf(transaction, at), 1);
    }
    for (const key of this.#erasedKeys) counts.delete(key);
    return counts;
  }

  /** Call this when the reader is at the end. */
  checkComplete(reader: string): void {
    const missing = [...this.expected()]
      .flatMap(([key, count]) =>
        Array.from({ length: count }, (_, number) => nameOf({ key, number })),
      )
      .filter((name) => this.#got.get(reader)?.has(name) !== true);
    if (missing.length === 0) return;
    this.#journal.violate(
      "partial-transaction",
      `${reader} missed ${missing.length} records, such as ${missing[0] ?? ""}`,
    );
  }
}

export interface Erasable {
  readonly key: string;
  readonly partition: number;
  readonly offset: number;
}
