import { setTimeout as sleep } from "node:timers/promises";
import { ProglogError } from "../../../src/base/index.ts";
import type { ReadRecord } from "../../../src/clients/node/index.ts";
import type { Scene } from "../features/feature.ts";
import { patiently, waitUnless } from "../wait.ts";

const AFTER_FAILURE_MS = 100;
const DELETION_PAUSE_MS = 4_000;
/** A reader that resumes asks for its last batch again. */
export const KEPT_OFFSETS = 100;

/**
 * Passes each record of a topic on once, and deletes those that are no longer needed. Records that
 * stay would keep all later segments, and no server would ever get a marker instead of the start of the log.
 */
export class Tail {
  readonly #scene: Scene;
  readonly #topic: string;
  readonly #next: number[];
  readonly #saw: (record: ReadRecord, partition: number) => void;

  constructor(
    scene: Scene,
    topic: string,
    partitions: number,
    saw: (record: ReadRecord, partition: number) => void,
  ) {
    this.#scene = scene;
    this.#topic = topic;
    this.#next = new Array<number>(partitions).fill(0);
    this.#saw = saw;
  }

  /** Follows until the end of the load. `needed` has the positions of the other readers. */
  async run(needed: () => Iterable<readonly number[]> = () => []): Promise<void> {
    const following = this.#next.map((_, partition) => this.#follow(partition));
    await Promise.all([...following, this.#delete(needed)]);
  }

  /** Reads the rest, after `run`. */
  async finish(): Promise<void> {
    for (const partition of this.#next.keys()) await patiently(() => this.#read(partition, false));
  }

  async #follow(partition: number): Promise<void> {
    const { signal, journal } = this.#scene;
    while (!signal.aborted) {
      await this.#read(partition, true).catch((caught: unknown) => {
        if (!(caught instanceof ProglogError)) throw caught;
        if (caught.retryable || signal.aborted) return;
        journal.violate(
          "data-loss",
          `a reader of ${this.#topic} got ${caught.code}: ${caught.message}`,
        );
      });
      await sleep(AFTER_FAILURE_MS);
    }
  }

  async #read(partition: number, follow: boolean): Promise<void> {
    const { lab, signal } = this.#scene;
    await using client = lab.client();
    const how = follow ? { follow, signal } : ({ consistency: "linearizable" } as const);
    const from = this.#next[partition];
    for await (const record of client.topic(this.#topic, { partition }).records({ from, ...how })) {
      this.#saw(record, partition);
      this.#next[partition] = record.offset + 1;
    }
  }

  async #delete(needed: () => Iterable<readonly number[]>): Promise<void> {
    const { lab, signal } = this.#scene;
    await using operator = lab.operator(this.#topic);
    while (!signal.aborted) {
      for (const partition of this.#next.keys()) {
        const positions = [this.#next, ...needed()].map((offsets) => offsets[partition] ?? 0);
        const offset = Math.min(...positions) - KEPT_OFFSETS;
        if (offset <= 0) continue;
        await operator.ask("DeleteBefore", { offset, partition }).catch(() => undefined);
      }
      await waitUnless(DELETION_PAUSE_MS, signal);
    }
  }
}
