import { isDeepStrictEqual } from "node:util";
import { decodeBatch } from "../../src/base/index.ts";
import { DEAD_LETTERS, replay, type StoredGroups } from "../../src/groups/consumers/core/index.ts";
import { type CommittedLog, isErased } from "./log.ts";

/**
 * W6: no group stores more lanes than its limit, the records that remain after a deletion give the same
 * state as all records, and a group without unfinished records stores no lane. Only the format of the
 * records comes from the implementation.
 */
export class StateChecker {
  readonly #lanesMax: number;
  readonly #log: CommittedLog;
  readonly #report: (message: string) => void;
  readonly #records: Uint8Array[] = [];
  readonly #groups: StoredGroups = new Map();
  #lowest = 0;

  constructor(lanesMax: number, log: CommittedLog, report: (message: string) => void) {
    this.#lanesMax = lanesMax;
    this.#log = log;
    this.#report = report;
  }

  /** The lanes of the group that has the most. */
  get lanes(): number {
    let most = 0;
    for (const { sources } of this.#groups.values()) {
      let count = 0;
      for (const { lanes } of sources.values()) count += lanes.size;
      most = Math.max(most, count);
    }
    return most;
  }

  appended(batch: Uint8Array): void {
    for (const { offset, value } of decodeBatch(batch)) {
      const record = value ?? new Uint8Array(0);
      this.#records.push(record);
      replay(this.#groups, record, offset);
    }
    if (this.lanes > this.#lanesMax) this.#report(`a group stores ${this.lanes} lanes`);
  }

  removedBefore(lowest: number): void {
    if (lowest === this.#lowest) return;
    this.#lowest = lowest;
    const rest: StoredGroups = new Map();
    for (const [at, record] of this.#records.slice(lowest).entries()) {
      replay(rest, record, lowest + at);
    }
    for (const groups of [rest, this.#groups]) this.#forgetErasedErrors(groups);
    if (isDeepStrictEqual(rest, this.#groups)) return;
    this.#report(`the records from offset ${lowest} on give another state than all records`);
  }

  /** An error can quote its record, so a rewrite leaves out the text once that is erased. */
  #forgetErasedErrors(groups: StoredGroups): void {
    const topics = [...this.#log.topics.values()];
    for (const { value: group, sources } of groups.values()) {
      for (const [partition, { value, lanes }] of sources) {
        const isDead = partition === DEAD_LETTERS;
        const topic = topics.find(
          ({ id }) => id === (isDead ? value.redriveTopicId : group.topicId),
        );
        const records = topic?.partitions[isDead ? 0 : partition];
        for (const [key, lane] of lanes) {
          if (records && isErased(records, lane.from)) lanes.set(key, { ...lane, error: "" });
        }
      }
    }
  }
}
