import { type Fields, ProglogError, silentObserver } from "../../src/base/index.ts";
import { ProducerTable, type Replica } from "../../src/cluster/replica/index.ts";
import { packSourceOf } from "../../src/agent/archive/pack-source.ts";
import {
  relianceOf,
  startTiering,
  type TieredLog,
} from "../../src/agent/archive/cold-source-setup.ts";
import {
  archiveEntrySource,
  ArchiveWriter,
  fillForJoin,
  planJoin,
} from "../../src/storage/archive/index.ts";
import type { CommandOptions, WriterLimits } from "../../src/storage/archive/index.ts";
import type { EntrySource, Log } from "../../src/storage/log/index.ts";
import type { Bucket, Client } from "../archive/bucket.ts";
import { withThreads } from "../archive/threads.ts";
import { worldsError } from "../compaction/stage.ts";
import type { DiskCall } from "../disk/faults.ts";
import { committedMerge } from "../replica/disk-log.ts";
import { type Companion, DIRECTORY, type ReplicaMachine } from "../replica/machine.ts";
import type { Objects } from "./objects.ts";

export const CLUSTER_ID = "cluster";

const LIMITS: Partial<WriterLimits> = {
  packIntervalMs: 200,
  maintenanceIntervalMs: 700,
  sweepIntervalMs: 3_000,
  checkIntervalMs: 5_000,
  headPollMs: 500,
};

export interface TierOptions {
  readonly bucket: Bucket;
  readonly localBytes: number;
  readonly retentionMs: number;
  readonly limits: Partial<WriterLimits>;
  readonly beginsTiering: () => boolean;
  readonly onDiskCall: (tier: Tier, call: DiskCall) => void;
  readonly count: (name: string) => void;
}

/** The archive's writer and the cold segments of one machine, wired as in a server. */
export class Tier implements Companion {
  readonly machine: ReplicaMachine;
  /** For the next start. */
  localBytes: number;
  /** The cluster id with which it evicts and fetches. */
  clusterId: string = CLUSTER_ID;
  writer: ArchiveWriter | undefined;
  store: Client | undefined;
  lastSource: EntrySource | undefined;
  /** The index after the entries that its last join took from the archive. */
  joinedEnd = 0;
  readonly #options: TierOptions;
  /** What `meta.json` has. */
  #coldArchive: string | undefined;
  /** From the beginning of a join until the replica has started, which can take several lives. */
  #isJoining = false;

  constructor(machine: ReplicaMachine, options: TierOptions) {
    this.machine = machine;
    this.localBytes = options.localBytes;
    this.#options = options;
    machine.diskWatchers.add((call) => options.onDiskCall(this, call));
  }

  async opened(log: Log): Promise<void> {
    const { machine, localBytes } = this;
    const { bucket, retentionMs, beginsTiering } = this.#options;
    const { process, random } = machine;
    const store = withThreads(bucket.clientOf(process), machine, this.#options.count);
    const ports = { store, clock: process.clock, random };
    this.store = store;
    const isNew = log.lastIndex === 0 && log.hardState.configuration.voters.length === 0;
    if (isNew && this.clusterId === CLUSTER_ID) {
      this.#isJoining = true;
      await this.#join(log, ports).catch(worldsError);
    }
    // If a fault has interrupted the join's last step, recovery has completed it. A server repeats the join instead
    // (`agent/archive/join.ts`), with the same result: its cold segments come from the archive, not from evictions.
    if (this.#isJoining) this.joinedEnd = log.lastIndex + 1;
    store.steps = machine.steps;
    this.lastSource = archiveEntrySource({ ...ports, owner: () => this.clusterId });
    const data = this.#dataOf(log, () => CLUSTER_ID);
    startTiering(
      this.#dataOf(log, () => this.clusterId),
      { ...ports, localBytes },
    );
    const barrier = (signal?: AbortSignal): Promise<void> =>
      machine.replica?.readBarrier(signal) ??
      Promise.reject(new ProglogError("UNAVAILABLE", "the replica has not started"));
    this.writer = new ArchiveWriter({
      ...{ ...ports, retentionMs, beginsTiering, intervalMs: 500 },
      limits: { ...LIMITS, ...this.#options.limits },
      source: packSourceOf(data, barrier),
      reliance: relianceOf(data),
      observer: {
        ...silentObserver,
        log: (level, event, fields) => this.#logged(level, event, fields),
      },
    });
  }

  started(replica: Replica): void {
    const { writer } = this;
    this.#isJoining = false;
    replica.forgetter.archive = writer;
    const tell = (): void => writer?.setLeading(replica.isLeading);
    replica.onChange(tell);
    tell();
  }

  async stopping(): Promise<void> {
    await this.writer?.close();
  }

  get isVoter(): boolean {
    const { status, replicaId } = this.machine;
    return status?.configuration.voters.some((each) => each.replicaId === replicaId) === true;
  }

  /** E1: describes a cold segment whose live entries have no verified copy in the archive. */
  unsafeEviction(objects: Objects): string | undefined {
    const { name, log } = this.machine;
    for (const [from, end] of this.coldRanges) {
      const isFromJoin = end <= this.joinedEnd;
      if (isFromJoin && !this.isVoter) continue;
      // The archive learns of a new log start only with its next pack.
      const liveFrom = Math.max(from, isFromJoin ? (log?.control.logStart.index ?? 0) : 0);
      const doubt = objects.doubt(this.clusterId, liveFrom, end);
      if (doubt !== undefined) {
        return `${name} has evicted the entries ${from} to ${end - 1}, but ${doubt}`;
      }
    }
    return undefined;
  }

  /** The entries `[from, end)` of each segment that has no records on the disk, from the names of the files. */
  get coldRanges(): (readonly [from: number, end: number])[] {
    const names = new Set(this.machine.disk.medium.names(DIRECTORY));
    const stems = [...names]
      .filter((name) => /^\d+\.side$/.test(name))
      .map((name) => name.slice(0, -5));
    const { log, disk } = this.machine;
    // A merge deletes its inputs before it renames its result, which has their records meanwhile.
    const [mergedFrom, mergedEnd] = committedMerge(disk, DIRECTORY) ?? [0, 0];
    return stems.slice(0, -1).flatMap((stem, at) => {
      const from = Number(stem);
      const hasFile = names.has(`${stem}.log`) || (mergedFrom <= from && from < mergedEnd);
      const isCold = !hasFile && log?.tiering.isCold(from, from) === true;
      return isCold ? [[from, Number(stems[at + 1])] as const] : [];
    });
  }

  /** The size of the segments on the disk, without the last two, which are never evicted. */
  get closedBytes(): number {
    const { medium } = this.machine.disk;
    const closed = medium
      .names(DIRECTORY)
      .filter((name) => name.endsWith(".log"))
      .slice(0, -2);
    return closed.reduce((sum, name) => sum + medium.bytes(`${DIRECTORY}/${name}`).length, 0);
  }

  #logged(level: string, event: string, fields: Fields | undefined): void {
    this.machine.steps.logged(level);
    if (event === "archive.packs-merged") this.#options.count("packMerges");
    if (event === "archive.merge-proof-failed") this.machine.failedProof(fields);
  }

  async #join(log: Log, ports: CommandOptions): Promise<void> {
    const plan = await planJoin(ports);
    if (plan === undefined) return;
    this.#coldArchive = String(plan.view.head.archiveId);
    await fillForJoin({ ...ports, ...plan, log, newState: () => new ProducerTable() });
    this.#options.count("joinsFromTheArchive");
  }

  #dataOf(log: Log, clusterId: () => string): TieredLog {
    const { name, replicaId } = this.machine;
    const meta = () => ({
      ...{ formatVersion: 2, clusterName: "", clusterId: clusterId(), name, replicaId },
      ...(this.#coldArchive !== undefined && { coldArchive: this.#coldArchive }),
    });
    const directory = {
      path: DIRECTORY,
      get meta() {
        return meta();
      },
      setColdArchive: (id: string | undefined): Promise<void> => {
        this.#coldArchive = id;
        return Promise.resolve();
      },
    };
    return { log, directory };
  }
}
