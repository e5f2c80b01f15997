import type { Holding, Operation, Sequenced } from "../checkers/index.ts";

/** The history of a run: every request of a client, and its response. All times are distinct. */
export class Recorder {
  readonly operations: Operation[] = [];
  /** By offset: the acknowledged value. */
  readonly acknowledged: Map<number, string> = new Map();
  appends = 0;
  reads = 0;
  #moment = 0;

  moment(): number {
    return ++this.#moment;
  }

  /** Records an append that completed or was abandoned. */
  append(
    value: string,
    invokedAt: number,
    outcome: number | "fail" | "info",
    idempotent = false,
  ): void {
    this.appends += 1;
    const returnedAt = outcome === "info" ? Infinity : this.moment();
    const attempt = { kind: "append", value, invokedAt, returnedAt, idempotent } as const;
    if (typeof outcome === "string") {
      this.operations.push({ ...attempt, outcome });
      return;
    }
    this.operations.push({ ...attempt, outcome: "ok", offset: outcome });
    this.acknowledged.set(outcome, value);
  }

  read(offset: number, value: string | undefined, invokedAt: number, linearizable: boolean): void {
    this.reads += 1;
    const returnedAt = this.moment();
    this.operations.push({ kind: "read", offset, value, invokedAt, returnedAt, linearizable });
  }

  tail(next: number, invokedAt: number, linearizable: boolean): void {
    this.reads += 1;
    const returnedAt = this.moment();
    this.operations.push({ kind: "tail", next, invokedAt, returnedAt, linearizable });
  }

  /** The offsets of the idempotent producers' records, from the responses and the final logs. */
  sequencesIn(holdings: readonly Holding[]): Sequenced[] {
    const known = new Map(this.acknowledged);
    for (const { from, values } of holdings) {
      values.forEach((value, i) => known.set(from + i, value));
    }
    for (const operation of this.operations) {
      if (operation.kind === "read" && operation.value !== undefined) {
        known.set(operation.offset, operation.value);
      }
    }
    const unanswered = new Set(
      this.operations.flatMap((each) =>
        each.kind === "append" && each.outcome === "info" ? [each.value] : [],
      ),
    );
    for (const value of known.values()) unanswered.delete(value);
    const records: Sequenced[] = [];
    const last = new Map<string, Sequenced>();
    for (const [offset, value] of [...known].sort(([a], [b]) => a - b)) {
      const [producer, digits] = value.split("#");
      if (producer === undefined || digits === undefined) continue;
      const record = { producer, sequence: Number(digits), offset };
      // A record without an answer can be deleted before a client reads it. It is no gap if an offset
      // with unknown content is in its place.
      const before = last.get(producer) ?? { sequence: -1, offset: -1 };
      let sequence = before.sequence + 1;
      for (let at = before.offset + 1; at < offset && sequence < record.sequence; at++) {
        if (known.has(at) || !unanswered.has(`${producer}#${sequence}`)) continue;
        records.push({ producer, sequence: sequence++, offset: at });
      }
      records.push(record);
      last.set(producer, record);
    }
    return records;
  }
}
