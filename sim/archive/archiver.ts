import {
  archiveEntrySource,
  ArchiveWriter,
  logSource,
  type PackSource,
  runBackup,
} from "../../src/storage/archive/index.ts";
import {
  type Fields,
  type JobRunner,
  ProglogError,
  type Random,
  silentObserver,
} from "../../src/base/index.ts";
import type { EntrySource, Log } from "../../src/storage/log/index.ts";
import { ProducerTable, type Replica } from "../../src/cluster/replica/index.ts";
import type { Companion, ReplicaMachine } from "../replica/machine.ts";
import { isAbout } from "./harm.ts";
import { ancestorAt } from "./history.ts";
import type { Stage } from "./stage.ts";
import { withJobs, withThreads } from "./threads.ts";

export const CLUSTER_ID = "cluster";

/** The counters of a run, by the event that raises them. */
const COUNTED: Readonly<Record<string, string>> = {
  "archive.claimed": "claims",
  "archive.deposed": "deposals",
  "archive.diverged": "divergences",
  "archive.gap": "gaps",
  "archive.pack-rewritten": "rewrittenPacks",
  "archive.packs-merged": "packMerges",
  "archive.packs-expired": "expiries",
  "archive.damaged": "foundHarms",
  "archive.repaired": "archiveRepairs",
};

/** The archive's writer on one machine, wired as in a server. */
export class Archiver implements Companion {
  readonly machine: ReplicaMachine;
  clusterId: string = CLUSTER_ID;
  writer: ArchiveWriter | undefined;
  lastSource: EntrySource | undefined;
  /** A script's replacement for the threads, from the next start on. */
  jobs: JobRunner | undefined;
  /** The gauge `archive_damaged_objects` at the last `collect` of the writer. */
  damagedObjects = 0;
  protected readonly stage: Stage;
  protected readonly random: Random;
  #source: PackSource | undefined;
  /** Whether the writer's archived index is one of this machine's log. */
  #hasClaimed = false;

  constructor(stage: Stage, machine: ReplicaMachine) {
    this.stage = stage;
    this.machine = machine;
    this.random = stage.world.random(`archiver ${machine.number}`);
  }

  opened(log: Log): Promise<void> | void {
    this.stage.history.watch(log);
    this.startWriter(log);
  }

  protected startWriter(log: Log, onLost?: (error: ProglogError) => void): void {
    const { stage, machine, random } = this;
    const { intervalMs, retentionMs, limits, holds, scrubBytesPerSecond } = stage.mixture;
    const source = logSource(log, {
      clusterId: () => this.clusterId,
      barrier: (signal) =>
        machine.replica?.readBarrier(signal) ??
        Promise.reject(new ProglogError("UNAVAILABLE", "the replica has not started")),
      newState: () => new ProducerTable(),
    });
    if (!holds) source.hold = () => undefined;
    this.#source = source;
    this.#hasClaimed = false;
    const client = stage.archive.bucket.clientOf(machine.process, () => this.#look());
    client.steps = machine.steps;
    const { clock } = machine.process;
    const entries = archiveEntrySource({ store: client, owner: () => this.clusterId, clock });
    this.lastSource = (...range) =>
      this.writer?.hasDiverged === true ? Promise.resolve([]) : entries(...range);
    this.writer = new ArchiveWriter({
      ...{ source, intervalMs, retentionMs, limits, random, scrubBytesPerSecond, onLost },
      store: this.jobs
        ? withJobs(client, machine, this.jobs, 0)
        : withThreads(client, machine, (name) => stage.count(name)),
      clock,
      observer: {
        ...silentObserver,
        log: (level, event, fields) => {
          machine.steps.logged(level);
          this.#logged(event, fields);
        },
        gauge: (name, value) => {
          if (name === "archive_damaged_objects") this.damagedObjects = value ?? 0;
        },
      },
    });
  }

  started(replica: Replica): void {
    const { writer } = this;
    const tell = (): void => {
      this.#hasClaimed &&= replica.isLeading;
      writer?.setLeading(replica.isLeading);
    };
    replica.onChange(tell);
    tell();
  }

  async stopping(): Promise<void> {
    await this.writer?.close();
  }

  /** Begins a new session, as a new leader would. */
  claimAgain(): void {
    this.#hasClaimed = false;
    this.writer?.setLeading(false);
    this.writer?.setLeading(this.machine.replica?.isLeading === true);
  }

  /** Whether this machine leads, and the archive has all its entries. */
  get hasCaughtUp(): boolean {
    const { replica, log } = this.machine;
    if (replica?.isLeading !== true || !this.#hasClaimed) return false;
    return this.writer?.status.archivedIndex === log?.lastIndex;
  }

  /** Runs a backup in this machine's process, so that a crash interrupts it. Resolves with its index. */
  async backUp(): Promise<number | undefined> {
    const { stage, machine, random } = this;
    const { retentionMs, limits } = stage.mixture;
    const { log, process, replica } = machine;
    if (this.#source === undefined || log === undefined || replica === undefined) return undefined;
    const store = stage.backups.bucket.clientOf(process);
    const options = { store, retentionMs, limits, random, giveUpAfterMs: 3_000 };
    const { commitIndex } = log;
    const { lastIndex } = await runBackup({
      ...options,
      source: this.#source,
      clock: process.clock,
    });
    if (lastIndex < commitIndex) {
      stage.report(
        "A2",
        `a backup ends at ${lastIndex}, and began at the commit index ${commitIndex}`,
      );
    }
    stage.backups.count(ancestorAt(stage.history.lastOf(log), lastIndex));
    return lastIndex;
  }

  #look(): void {
    const { stage, writer } = this;
    const { log } = this.machine;
    const { packsEnd } = stage.archive;
    if (stage.isLossless && log !== undefined && log.entries.firstIndex > Math.max(1, packsEnd)) {
      const message = `${this.machine.name} begins at index ${log.entries.firstIndex}, and the packs end before ${packsEnd}`;
      stage.report("A4", message);
    }
    if (!this.#hasClaimed || writer === undefined || log === undefined) return;
    const before = stage.archive.counted;
    stage.archive.count(ancestorAt(stage.history.lastOf(log), writer.status.archivedIndex));
    if (stage.archive.counted !== before) void stage.archive.look();
  }

  #logged(event: string, fields: Fields = {}): void {
    const { stage } = this;
    const { code, reason, task } = fields;
    stage.world.note(event, this.machine.number);
    const counter = COUNTED[event];
    if (counter !== undefined) stage.count(counter);
    if (event === "archive.merge-proof-failed") this.machine.failedProof(fields);
    if (event === "archive.claimed") this.#hasClaimed = true;
    if (event === "archive.deposed") this.#hasClaimed = false;
    const { harms } = stage.archive;
    if (isAbout(harms, String(reason))) return;
    if (event === "archive.damaged") stage.report("A9", `${this.machine.name}: ${reason}`);
    const isWrong =
      (event === "archive.gap" && stage.isLossless && harms.length === 0) ||
      (event === "archive.diverged" && stage.mixture.rival !== "copy") ||
      (event === "archive.failed" && !isExpected(String(code), String(reason)));
    if (isWrong) stage.report("A4", `${this.machine.name}: ${event} (${task}, ${code}): ${reason}`);
  }
}

/** Whether the faults of a run explain an error of a writer or a backup. */
export function isExpected(code: string, message: string): boolean {
  if (code === "DATA_LOSS") return !message.includes("memory://");
  // Without a hold, retention can delete entries between the two readings of a pack.
  if (code === "OFFSET_OUT_OF_RANGE") return true;
  return ["UNAVAILABLE", "LOCKED", "STORAGE_FAILED", "RESOURCE_EXHAUSTED"].includes(code);
}
