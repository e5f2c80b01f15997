import { CONSUMERS_TOPIC, ProglogError } from "../../src/base/index.ts";
import type { Clock } from "../../src/base/index.ts";
import type { ConsumersOptions } from "../../src/groups/consumers/driver/index.ts";
import { batchAt, isErased, type Partition } from "./log.ts";
import type { Stage } from "./stage.ts";

type Reader = NonNullable<ReturnType<ConsumersOptions["topics"]["partition"]>>;

/** A partition as far as one server has applied the log. Reads are short, so that scans take steps. */
export class PartitionView implements Reader {
  readonly topic: string;
  readonly topicId: number;
  readonly partition: number;
  lowestOffset = 0;
  highWatermark = 0;
  erasures = 0;
  readonly #stage: Stage;
  readonly #clock: Clock;
  readonly #committed: Partition;
  readonly #listeners = new Set<() => void>();

  constructor(stage: Stage, clock: Clock, committed: Partition) {
    this.topic = committed.topic;
    this.topicId = committed.topicId;
    this.partition = committed.partition;
    this.#stage = stage;
    this.#clock = clock;
    this.#committed = committed;
  }

  get stableOffset(): number {
    return this.highWatermark;
  }

  catchUp(): void {
    const { lowest, end, erasures } = this.#committed;
    const hasGrown = end > this.highWatermark;
    this.lowestOffset = lowest;
    this.highWatermark = end;
    this.erasures = erasures;
    if (hasGrown) for (const listener of [...this.#listeners]) listener();
  }

  async read(offset: number): Promise<readonly Uint8Array[]> {
    const stage = this.#stage;
    await new Promise<void>((resolve) => {
      this.#clock.after(stage.around(stage.faults.readMsMean), resolve);
    });
    stage.beforeRead?.(this.#committed, offset);
    if (offset >= this.lowestOffset) return this.#batches(offset);
    throw new ProglogError("OFFSET_OUT_OF_RANGE", `offset ${offset} was removed`);
  }

  readCached(offset: number): readonly Uint8Array[] | undefined {
    return offset >= this.lowestOffset && this.#stage.chance(0.5)
      ? this.#batches(offset)
      : undefined;
  }

  offsetAtTime(): Promise<undefined> {
    throw new Error("no simulated group begins at a time");
  }

  isErased(offset: number): boolean {
    return isErased(this.#committed, offset);
  }

  onCommit(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  #batches(offset: number): Uint8Array[] {
    const committed = this.#committed;
    const from = batchAt(committed, offset);
    // The state has a batch for each entry.
    const count = 1 + this.#stage.below(this.topic === CONSUMERS_TOPIC ? 1_000 : 4);
    const to = Math.min(from + count, batchAt(committed, this.highWatermark));
    return committed.batches.slice(from, to);
  }
}
