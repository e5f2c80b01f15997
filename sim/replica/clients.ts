import { below, chance, DEFAULT_TARGET, type ProducerIdentity } from "../../src/base/index.ts";
import type { RetentionRule } from "../../src/cluster/replica/index.ts";
import { appendOutcome, Clients, type Cluster } from "../harness/index.ts";
import type { DiskMachine } from "./machine.ts";

const PRODUCERS = 2;
const PRODUCER_PAUSE_MS = 700;

/** Retention rules: keep everything, a few segments, or young records. */
const RULES: readonly RetentionRule[] = [
  { retentionBytes: 0, retentionMs: 0 },
  { retentionBytes: 8_192, retentionMs: 0 },
  { retentionBytes: 0, retentionMs: 20_000 },
];

/** Clients that also append as idempotent producers, and delete old records. */
export class ReplicaClients<M extends DiskMachine = DiskMachine> extends Clients<M> {
  constructor(cluster: Cluster<M>, leaderChance: number) {
    super(cluster, leaderChance);
    for (let i = 1; i <= PRODUCERS; i++) this.#produce(`p${i}`, undefined, 0);
    this.repeat(cluster.swarm.deletions, () => this.#delete());
  }

  /**
   * Appends one record after the other, each with the same stamp until it is acknowledged. A
   * producer that was fenced by its own earlier creation attempt is created again.
   */
  #produce(name: string, identity: ProducerIdentity | undefined, sequence: number): void {
    this.later(PRODUCER_PAUSE_MS, () => {
      if (identity === undefined) {
        this.ask(
          (log) => log.createProducer(name),
          (outcome) => this.#produce(name, "value" in outcome ? outcome.value : undefined, 0),
        );
        return;
      }
      const value = `${name}.${identity.id}.${identity.epoch}#${sequence}`;
      const bytes = new TextEncoder().encode(value);
      const stamp = { ...identity, sequence };
      const invokedAt = this.recorder.moment();
      this.ask(
        (log) => log.append({ value: bytes }, { stamp }),
        (outcome) => {
          this.recorder.append(value, invokedAt, appendOutcome(outcome), true);
          if ("value" in outcome) {
            this.#produce(name, identity, sequence + 1);
          } else {
            const { failed } = outcome;
            const isFenced = failed !== "timeout" && failed.code === "PRODUCER_FENCED";
            this.#produce(name, isFenced ? undefined : identity, sequence);
          }
        },
      );
    });
  }

  /**
   * Deletes old records, so that whole segments are removed and followers that are behind need a
   * marker.
   */
  #delete(): void {
    const rule = chance(this.random, 0.3) ? RULES[below(this.random, RULES.length)] : undefined;
    this.ask(
      async (_, { replica }) => {
        const before = Math.max(0, (replica?.partitions.default.highWatermark ?? 0) - 20);
        this.cluster.logStart.ordered(rule === undefined ? before : Infinity);
        await (rule === undefined
          ? replica?.retention.removeBefore(DEFAULT_TARGET, before)
          : replica?.retention.set(rule));
      },
      () => undefined,
      1,
    );
  }
}
