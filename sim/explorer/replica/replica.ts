import assert from "node:assert/strict";
import {
  batchEndOffset,
  decodeBatch,
  ENTRY_TYPE,
  hasCode,
  isGapBatch,
  ProglogError,
  soleVoter,
  withFetches,
} from "../../../src/base/index.ts";
import type { EntryType } from "../../../src/base/index.ts";
import {
  decodeLogStart,
  type EntrySource,
  Log,
  Partitions,
} from "../../../src/storage/log/index.ts";
import { mergeHoldMsMax, salvageRetryMs } from "../../../src/storage/log/limits.ts";
import { ProducerTable } from "../../../src/cluster/replica/index.ts";
import { scrub, scrubSides } from "../common-operations.ts";
import { type Bounds, type Damage, type Driver, SMALL_LOG, type Tuning } from "../driver.ts";
import type { Machine } from "../machine/machine.ts";
import { type Change, GAP, topicOf } from "../model/content.ts";
import { Timeline } from "../model/timeline.ts";
import { resultOf } from "../reads.ts";
import { Violation } from "../violation.ts";
import { type Archive, startTiering } from "./archive.ts";
import { checkHeldEntries } from "./copies.ts";
import { produce } from "./entries.ts";
import { type Continuation, History } from "./history.ts";

const DIRECTORY = "/log";
/** More than any starting state has. */
const SEGMENTS_MAX = 30;
const READ_ATTEMPTS_MAX = 4;

/** What stays the same across restarts. A starting state fills it in. */
export interface Setup {
  readonly tuning?: Tuning;
  readonly isAlone?: boolean;
  archive?: Archive;
  leader?: Continuation;
}

/** The parts of `cluster/replica` that each make one call to the log at a time. */
type Role = "receiver" | "repairer" | "persister" | "trimmer";

/** Drives a `Log` as `cluster/replica` does, without Raft. */
export class Replica implements Driver {
  readonly directory: string = DIRECTORY;
  readonly modelsPowerCuts: boolean = true;
  readonly timeline: Timeline = new Timeline();
  readonly machine: Machine;
  readonly log: Log;
  readonly setup: Setup;
  history: History = new History();
  damage: Damage | undefined;
  commitIndex = 0;
  /** The first entry under a hold. */
  heldIndex: number = Infinity;
  /** What replaces `history` if the running installation completes. */
  #incoming: History | undefined;
  /** With relaxed fsync, a power cut may lose the entries after this one. */
  #openedIndex = 0;
  readonly #lastWork = new Map<Role, Promise<unknown>>();

  private constructor(machine: Machine, log: Log, setup: Setup) {
    this.machine = machine;
    this.log = log;
    this.setup = setup;
  }

  static async create(machine: Machine, setup: Setup = {}): Promise<Replica> {
    await machine.disk.makeDirectory(DIRECTORY);
    await machine.disk.syncDirectory("/");
    const replica = await Replica.#open(machine, setup);
    await replica.#start(0);
    return replica;
  }

  static async #open(machine: Machine, setup: Setup): Promise<Replica> {
    const self = { replicaId: 1, name: "a" };
    const peers =
      setup.isAlone === true
        ? []
        : [
            { replicaId: 2, name: "b" },
            { replicaId: 3, name: "c" },
          ];
    const initial = { configuration: { ...soleVoter(self), voters: [self, ...peers] }, vote: 1 };
    const newState = (): ProducerTable => new ProducerTable();
    const options = {
      ...SMALL_LOG,
      state: newState(),
      newState,
      ...machine.ports,
      ...setup.tuning,
    };
    const log = await Log.open({ ...options, directory: DIRECTORY, replicaId: 1, initial });
    return new Replica(machine, log, setup);
  }

  async reopen(machine: Machine, reason: "snapshot" | "kill" | "power-cut"): Promise<this> {
    const next = await Replica.#open(machine, this.setup);
    const { lastIndex, lastTerm } = next.log;
    const mayLoseTail = reason === "power-cut" && this.setup.tuning?.fsync === false;
    const isMatch = (history: History | undefined): boolean =>
      history?.termAt(lastIndex) === lastTerm &&
      lastIndex >= Math.min(history.durableIndex, mayLoseTail ? this.#openedIndex : Infinity);
    const history = [this.history, this.#incoming].find(isMatch);
    if (history === undefined) {
      const { durableIndex } = this.history;
      const message = `the log ends at entry ${lastIndex} of term ${lastTerm}, but entry ${durableIndex} of term ${this.history.termAt(durableIndex)} was acknowledged`;
      throw new Violation("wrong-content", message);
    }
    next.history = history.upTo(lastIndex);
    next.damage = this.damage;
    next.#openedIndex = Math.min(
      lastIndex,
      reason === "kill" ? this.#openedIndex : this.commitIndex,
    );
    await next.#start(reason === "snapshot" ? this.commitIndex : lastIndex);
    return next as this;
  }

  /** A replica starts with its stored commit index, and then learns the current one from the leader. */
  async #start(commitIndex: number): Promise<void> {
    const { log, setup } = this;
    if (setup.archive !== undefined) startTiering(this, setup.archive);
    await log.startAsOf(log.commitIndex);
    if (log.repairs.damage.length > 0) await this.#repairAll();
    this.#setCommitIndex(commitIndex);
    // Merges wait until the entries are committed that the log had when it first checked its feature level. A server
    // checks soon after its start. Without this, an uncommitted tail would prevent every merge.
    assert.equal(typeof Reflect.get(log.retention.reclaim, "allowsSparse"), "boolean");
  }

  get topics(): readonly string[] {
    return Object.keys(this.history.contentAt(this.commitIndex).topics);
  }

  /** The log leaves both bounds of `default` to the replica: it applies log starts, and knows the commit offset. */
  boundsOf(topic: string): Bounds {
    const { lowestOffset, stableOffset } = new Partitions(this.log).find({ topic, partition: 0 });
    if (topic !== "default") return { lowestOffset, endOffset: stableOffset };
    const committed = topicOf(this.history.contentAt(this.commitIndex), topic);
    return {
      lowestOffset: Math.max(lowestOffset, committed.lowestOffset),
      endOffset: Math.min(stableOffset, committed.slots.length),
    };
  }

  /** A cold segment without intact indexes is unavailable until it is fetched back, so a client retries. */
  async read(topic: string, from: number, maxBytes: number): Promise<string[]> {
    for (let attempts = 1; ; attempts++) {
      try {
        return await this.#readOnce(topic, from, maxBytes);
      } catch (error) {
        const isFetching = hasCode(error, "UNAVAILABLE") && error.message.includes("being fetched");
        if (!isFetching || attempts === READ_ATTEMPTS_MAX) throw error;
        this.machine.clock.skip(mergeHoldMsMax);
        await this.machine.clock.step("tiering.fetch");
      }
    }
  }

  async #readOnce(topic: string, from: number, maxBytes: number): Promise<string[]> {
    const { lowestOffset, endOffset: limitOffset } = this.boundsOf(topic);
    if (from < lowestOffset) return [];
    const records = new Partitions(this.log).find({ topic, partition: 0 });
    const batches = await withFetches(() => records.readBatches(from, { maxBytes, limitOffset }));
    const results: string[] = [];
    for (const batch of batches) {
      for (let offset = from + results.length; offset < batchEndOffset(batch); offset++) {
        results.push(GAP);
      }
      for (const { offset, value } of isGapBatch(batch) ? [] : decodeBatch(batch)) {
        if (offset >= from) results[offset - from] = resultOf(value);
      }
    }
    return results;
  }

  confirm(): Promise<void> {
    return checkHeldEntries(this);
  }

  continueUse(): Promise<void> {
    return this.write(() => produce(this, "default"));
  }

  async finishWork(): Promise<void> {
    const { log, machine } = this;
    this.hold(Infinity);
    machine.clock.skip(salvageRetryMs);
    if (this.damage !== undefined) {
      await log.repairs.verify();
      await scrubSides(this);
    }
    await this.#repairAll();
    await this.commit();
    await this.trim();
    await this.#moveAll();
    await log.retention.reclaim.run();
    await this.#moveAll();
    // Only the scrub repairs fences. Its current round may have passed the damage already.
    for (let rounds = 0; this.damage !== undefined && rounds < 2; rounds++) await scrub(this);
  }

  /** A replica first stops everything that writes. */
  close(
    awaited: readonly Role[] = ["receiver", "repairer", "persister", "trimmer"],
  ): Promise<void> {
    return this.machine.closeWith(async () => {
      for (const role of awaited) await this.#lastWork.get(role);
      await this.log.close();
    });
  }

  /** Runs the work after the earlier work of a role, unless the replica has stopped by then. */
  as(role: Role, work: () => Promise<unknown>): Promise<void> {
    const done = Promise.resolve(this.#lastWork.get(role)).then(async () => {
      if (this.log.failure !== undefined) throw this.log.failure;
      if (this.machine.lifecycle !== "open") {
        throw new ProglogError("CLOSED", "the replica has stopped");
      }
      await work();
    });
    this.#lastWork.set(
      role,
      done.catch(() => undefined),
    );
    return done;
  }

  /** Commits the entries that `putEntries` appends, and all earlier ones. */
  write(putEntries: () => void): Promise<void> {
    return this.as("persister", () => {
      putEntries();
      return this.commit();
    });
  }

  put(type: EntryType, payload: Uint8Array, change?: Change, value?: string): void {
    const { history } = this;
    const entry = {
      index: history.lastIndex + 1,
      term: history.term,
      type,
      baseOffset: topicOf(history.contentAt(), "default").slots.length,
      appendedAt: this.machine.clock.now(),
      recordCount: type === ENTRY_TYPE.records ? 1 : 0,
      payload,
    };
    this.log.append(entry);
    history.add(entry, change, value);
  }

  async sync(): Promise<void> {
    const { history, log } = this;
    try {
      await log.sync();
    } catch (error) {
      // A full disk truncates the entries that were not written.
      if (hasCode(error, "RESOURCE_EXHAUSTED")) {
        history.steps.length = Math.max(log.lastIndex, history.durableIndex);
      }
      throw error;
    }
    history.durableIndex = history.lastIndex;
  }

  async commit(): Promise<void> {
    await this.sync();
    this.#setCommitIndex(this.history.lastIndex);
  }

  /** Runs a truncation. Later entries have a new term. */
  async truncate(fromIndex: number, work: () => Promise<void>): Promise<void> {
    const { history } = this;
    history.durableIndex = fromIndex - 1;
    await work();
    this.history = history.upTo(fromIndex - 1);
    this.history.term = history.term + 1;
  }

  /** Runs work that replaces the log by a committed history. */
  async install(incoming: History, work: () => Promise<void>): Promise<void> {
    const before = this.timeline.current;
    this.#incoming = incoming;
    this.heldIndex = Infinity;
    this.timeline.publish([...before, incoming.contentAt()]);
    try {
      await work();
    } catch (error) {
      if (this.log.failure === undefined) {
        this.#incoming = undefined;
        this.timeline.publish(before);
      }
      throw error;
    }
    this.#incoming = undefined;
    this.history = incoming.upTo(incoming.lastIndex);
    this.#setCommitIndex(incoming.lastIndex);
  }

  hold(index: number): void {
    this.heldIndex = index;
    this.log.entries.committed.hold(index);
  }

  /** Deletes the segments before the committed log start. */
  trim(): Promise<void> {
    return this.as("trimmer", async () => {
      const committed = this.history.entries(1, this.commitIndex);
      const entry = committed.findLast(({ type }) => type === ENTRY_TYPE.logStart);
      for (let before = Infinity; entry !== undefined && before > 0;) {
        const left = await this.log.retention.startAt(decodeLogStart(entry.payload));
        before = left < before ? left : 0;
      }
    });
  }

  /** Repairs one segment with entries from a peer. */
  repair(): Promise<void> {
    const source: EntrySource = (from, to) =>
      this.machine.request("peer", `entries ${from}`, () => this.history.entries(from, to));
    return this.as("repairer", () =>
      this.log.repairs.run(source, Number.MAX_SAFE_INTEGER, (work) => this.as("persister", work)),
    );
  }

  async #moveAll(): Promise<void> {
    for (let done = 0; await this.log.tiering.step(); done++) {
      if (done === SEGMENTS_MAX) throw new Violation("hang", "tiering never runs out of work");
    }
  }

  async #repairAll(): Promise<void> {
    const { repairs } = this.log;
    for (let done = 0; this.setup.isAlone !== true && done < SEGMENTS_MAX; done++) {
      if (repairs.damage.length + repairs.hiddenDamage.length === 0) return;
      await this.repair();
    }
  }

  #setCommitIndex(index: number): void {
    this.commitIndex = index;
    this.timeline.publish([this.history.contentAt(index)]);
    this.log.setCommitIndex(index);
  }
}
