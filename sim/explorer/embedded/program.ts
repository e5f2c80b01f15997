import { hasCode } from "../../../src/base/index.ts";
import { type EmbeddedLog, openLog } from "../../../src/clients/embedded/index.ts";
import type { Log } from "../../../src/storage/log/index.ts";
import { type Bounds, type Damage, type Driver, SMALL_LOG, type Tuning } from "../driver.ts";
import type { Machine } from "../machine/machine.ts";
import * as model from "../model/content.ts";
import type { Change, Content } from "../model/content.ts";
import type { Timeline } from "../model/timeline.ts";
import { resultOf, resultOfError } from "../reads.ts";
import { Linearizer } from "./linearizer.ts";

const RETENTION_MS = 3_600_000;

/** A program that uses `openLog`. It takes no locks, because the public API allows any calls to overlap. */
export class Program implements Driver {
  readonly directory: string = "/data/logs/default";
  readonly topics: readonly string[] = ["default", "busy", "rare", "scratch", "late", "expiring"];
  readonly machine: Machine;
  readonly embedded: EmbeddedLog;
  readonly log: Log;
  readonly timeline: Timeline;
  readonly modelsPowerCuts: boolean;
  damage: Damage | undefined;
  readonly #tuning: Tuning;
  readonly #linearizer = new Linearizer([model.EMPTY]);
  #recordCount = 0;

  private constructor(machine: Machine, embedded: EmbeddedLog, tuning: Tuning) {
    this.machine = machine;
    this.embedded = embedded;
    this.log = embedded.storage;
    this.timeline = this.#linearizer.timeline;
    this.modelsPowerCuts = tuning.fsync !== false;
    this.#tuning = tuning;
  }

  static async open(machine: Machine, tuning: Tuning = {}): Promise<Program> {
    const embedded = await openLog("/data", { ...SMALL_LOG, ...machine.ports, ...tuning });
    return new Program(machine, embedded, tuning);
  }

  async reopen(machine: Machine): Promise<this> {
    const next = await Program.open(machine, this.#tuning);
    next.#linearizer.restrictTo(this.timeline.current);
    next.#recordCount = this.#recordCount;
    next.damage = this.damage;
    return next as this;
  }

  boundsOf(topic: string): Bounds {
    const { lowestOffset, nextOffset } = this.embedded.topic(topic);
    return { lowestOffset, endOffset: nextOffset };
  }

  async read(topic: string, from: number, maxBytes: number): Promise<string[]> {
    const records = this.embedded.topic(topic);
    if (maxBytes === 1) return [resultOf((await records.read(from)).value)];
    const results: string[] = [];
    try {
      for await (const { value } of records.records({ from, maxBytes })) {
        results.push(resultOf(value));
      }
    } catch (error) {
      // These errors belong to the offset at which the stream has stopped.
      results.push(resultOfError(this, error));
    }
    return results;
  }

  confirm(contents: readonly Content[]): Promise<void> {
    this.#linearizer.restrictTo(contents);
    return Promise.resolve();
  }

  async continueUse(): Promise<void> {
    await this.append("default");
    await this.append("late");
  }

  async finishWork(): Promise<void> {
    if (this.damage !== undefined) await this.log.repairs.verify();
    await this.embedded.reclaim();
  }

  close(): Promise<void> {
    return this.machine.closeWith(() => this.embedded.close());
  }

  async append(
    topic: string,
    bytes = 0,
    value = `<${topic} #${this.#recordCount++}>`,
  ): Promise<number> {
    const change = model.append(topic, { value });
    this.#linearizer.begin(change);
    const appended = this.embedded.topic(topic).append([{ value: value.padEnd(bytes) }]);
    const { baseOffset } = await appended.catch((error: unknown) => {
      const isUnknown = hasCode(error, "STORAGE_FAILED");
      this.#linearizer.end(change, (before) => isUnknown || before === undefined);
      throw error;
    });
    this.#linearizer.end(
      change,
      (before) => before !== undefined && model.topicOf(before, topic).slots.length === baseOffset,
    );
    return baseOffset;
  }

  /** Two rounds fill a segment. */
  async appendRounds(count: number): Promise<void> {
    for (let round = 0; round < count; round++) {
      await this.append("default", 100);
      await this.append("busy", 550);
      if (round % 2 === 0) await this.append("rare");
    }
  }

  erase(topic: string, offset: number): Promise<void> {
    return this.#change(model.erase(topic, offset), () => this.embedded.topic(topic).erase(offset));
  }

  truncateFront(topic: string, offset: number): Promise<void> {
    const records = this.embedded.topic(topic);
    return this.#change(model.removeBefore(topic, offset), () => records.truncateFront(offset));
  }

  truncateBack(offset: number): Promise<void> {
    return this.#change(model.truncateBack(offset), () => this.embedded.truncateBack(offset));
  }

  deleteTopic(topic: string): Promise<void> {
    return this.#change(model.deleteTopic(topic), () => this.embedded.deleteTopic(topic));
  }

  reset(): Promise<void> {
    return this.#change(model.reset(), () => this.embedded.reset());
  }

  /** Creates a topic with one record for `expire`. */
  async addExpiring(): Promise<void> {
    await this.embedded.createTopic("expiring", {
      settings: { "retention.ms": String(RETENTION_MS) },
    });
    await this.append("expiring");
  }

  /** Runs a pass of retention. It reports no result, so the record may still exist afterwards. */
  async expire(): Promise<void> {
    const change = model.removeBefore("expiring", 1);
    this.#linearizer.begin(change);
    this.machine.clock.skip(2 * RETENTION_MS);
    await this.machine.clock.step("embedded.retention");
    this.#linearizer.end(change, () => true);
  }

  /** The other operation can make the arguments invalid. The log may then reject them, if the model agrees. */
  async #change(change: Change, call: () => Promise<void>): Promise<void> {
    const linearizer = this.#linearizer;
    linearizer.begin(change);
    try {
      await call();
    } catch (error) {
      if (hasCode(error, "OFFSET_OUT_OF_RANGE") || hasCode(error, "UNKNOWN_LOG")) {
        linearizer.end(change, (before) => before !== undefined && change(before) === before);
        return;
      }
      linearizer.end(change, () => true);
      throw error;
    }
    linearizer.end(change, (before) => before !== undefined);
  }
}
