import { ProglogError, silentObserver, systemClock } from "#base";
import type { AppendOptions, Fields, Observer, ProducerIdentity } from "#base";
import type { ProducerTable } from "../producers/producers.ts";
import type { Replica } from "../replica.ts";
import { record } from "./harness.ts";
import { withReplica } from "./sole-voter.ts";

/** A producer of the topic `t`, which counts its own sequences. */
export class Writer {
  readonly subject: string;
  readonly identity: ProducerIdentity;
  readonly #replica: Replica;
  readonly #sequences = new Map<number, number>();

  constructor(replica: Replica, subject: string, identity: ProducerIdentity) {
    this.#replica = replica;
    this.subject = subject;
    this.identity = identity;
  }

  nextSequence(partition: number): number {
    return this.#sequences.get(partition) ?? 0;
  }

  /** Sends a batch. Returns `appended`, `duplicate` or the code of the error. */
  async send(partition: number, sequence = this.nextSequence(partition)): Promise<string> {
    const options: AppendOptions = {
      to: { topic: "t", partition },
      stamp: { ...this.identity, sequence },
      origin: { subject: this.subject, deadlineMs: undefined },
    };
    try {
      if ((await this.#replica.appends.append(record, options)).duplicate) return "duplicate";
      this.#sequences.set(partition, sequence + 1);
      return "appended";
    } catch (error) {
      return ProglogError.from(error).code;
    }
  }

  /** Sends `batches` batches to each partition from 0 to `partitions - 1`. Returns how many were appended. */
  async spread(partitions: number, batches = 1): Promise<number> {
    let appended = 0;
    for (let round = 0; round < batches; round++) {
      const sent = Array.from({ length: partitions }, (_, partition) => this.send(partition));
      appended += (await Promise.all(sent)).filter((outcome) => outcome === "appended").length;
    }
    return appended;
  }
}

export interface Sharing {
  readonly replica: Replica;
  readonly producers: ProducerTable;
  /** The fields of the events `table.nearly-full`. */
  readonly warnings: readonly Fields[];
  readonly writer: (subject: string) => Promise<Writer>;
  readonly usedRatio: (table: string) => number | undefined;
  /** Advances the wall clock, which otherwise stands still. */
  readonly pass: (ms: number) => void;
}

/** Runs `work` with a leader that has the topic `t` of 1,024 partitions. */
export function withSharing(
  producers: ProducerTable,
  work: (sharing: Sharing) => Promise<void>,
): Promise<void> {
  let nowMs = 1_000_000;
  const clock = { ...systemClock, now: () => nowMs };
  const warnings: Fields[] = [];
  const ratios = new Map<string | undefined, number | undefined>();
  const observer: Observer = {
    ...silentObserver,
    log: (_level, event, fields = {}) => {
      if (event === "table.nearly-full") warnings.push(fields);
    },
    gauge: (name, value, labels) => {
      if (name === "table_used_ratio") ratios.set(labels?.["table"], value);
    },
  };
  return withReplica(
    async (replica) => {
      await replica.appends.changeTopic({ kind: "create", name: "t", partitions: 1_024 });
      await work({
        replica,
        producers,
        warnings,
        writer: async (subject) => {
          const origin = { subject, deadlineMs: undefined };
          return new Writer(
            replica,
            subject,
            await replica.appends.createProducer("", undefined, origin),
          );
        },
        usedRatio: (table) => {
          replica.appends.reportTables();
          return ratios.get(table);
        },
        pass: (ms) => void (nowMs += ms),
      });
    },
    { producers, clock, observer },
  );
}
