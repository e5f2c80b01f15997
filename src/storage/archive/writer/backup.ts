import { AssertionError, ProglogError, systemClock } from "#base";
import { Catalog, commandPorts, emptyState } from "../catalog/catalog.ts";
import type { CatalogPorts, CommandOptions } from "../catalog/catalog.ts";
import { claim } from "../catalog/claim.ts";
import type { Pack } from "../packs/pack.ts";
import { keyOf, objectBytes } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import type { BackupSource } from "../packs/source.ts";
import { sizeOf } from "../restore/reading.ts";
import { bodyOf } from "../stores/body.ts";
import { checkConditions } from "../stores/conditions.ts";
import type { ByteRange, ObjectBody, ObjectStore } from "../stores/object-store.ts";
import { Cleaner } from "./cleaner.ts";
import * as limits from "./limits.ts";
import { PackAges } from "./pack-ages.ts";
import { gapsAfter, PackRun } from "./pack-run.ts";
import type { Gap } from "./pack-run.ts";

export interface BackupOptions extends CommandOptions {
  readonly source: BackupSource;
  /** How far into the past a point-in-time restore must remain possible. The default, 0, means forever. */
  readonly retentionMs?: number | undefined;
  readonly onProgress?: ((progress: BackupProgress) => void) | undefined;
  /**
   * Called at most once, if the server's log discarded erasure ranges before this backup could apply them. The packs
   * before `beforeIndex` may then still contain the erased records.
   */
  readonly onMissedErasures?: ((beforeIndex: number) => void) | undefined;
  readonly limits?: Partial<limits.WriterLimits> | undefined;
}

export interface BackupProgress {
  readonly phase: "copying" | "cleaning";
  /** The number of entries that this run has copied, and must copy in total. The total can grow during the run. */
  readonly doneEntries: number;
  readonly totalEntries: number;
  readonly uploadedBytes: number;
}

export interface BackupSummary {
  readonly clusterId: string;
  /** The index of the last entry in the backup, and the time at which that entry was appended. */
  readonly lastIndex: number;
  readonly lastAppendedAt: number;
  /** The number of entries, packs and bytes that this backup run has uploaded. */
  readonly entries: number;
  readonly packs: number;
  readonly uploadedBytes: number;
  /** The total size of all packs in the backup, including those from earlier backup runs. */
  readonly totalBytes: number;
  /**
   * Ranges of entries that are missing from the backup. A restore cannot target these entries, nor any later point at
   * which the log still contained them.
   */
  readonly gaps: readonly Gap[];
  /** The packs rewritten to drop erased or expired records, and the packs that expired entirely. */
  readonly rewrittenPacks: number;
  readonly expiredPacks: number;
}

/**
 * Creates or extends a backup so that it has all entries committed before this call. Then applies erasures and
 * retention to the backup. If a run fails, the restore points of earlier runs remain usable, and the next run resumes
 * after the last pack that was added to `head`.
 */
export async function runBackup(options: BackupOptions): Promise<BackupSummary> {
  const ports = portsOf(options);
  const { store, signal, retry } = ports;
  const { source } = options;
  const { clusterId: owner } = await retry(() => source.barrier(signal));
  await checkConditions(store, ports);
  const { catalog } = await claim(ports, { kind: "backup", owner, log: source, allowsGap: true });
  return new BackupRun(options, catalog, false).run();
}

export interface OneTimeBackupOptions extends Omit<BackupOptions, "store" | "retentionMs"> {
  readonly output: Pick<ObjectStore, "location" | "put">;
}

/**
 * Writes a full backup for a tar file, one object at a time with `head` last.
 *
 * The output cannot be read back, so the most recent pack is kept until the next one is built. Each pack needs the log
 * state before its first entry. If the server has meanwhile merged the segments around that entry, the state can only
 * be computed from the previous pack.
 */
export async function runOneTimeBackup(options: OneTimeBackupOptions): Promise<BackupSummary> {
  const { output, source } = options;
  const never = (): never => {
    throw new AssertionError("a one-time backup only adds objects");
  };
  let last: { readonly key: string; readonly body: ObjectBody } | undefined;
  const store: ObjectStore = {
    location: output.location,
    get: (key, { range } = {}) => {
      const { body } = last?.key === key ? last : never();
      const { sizeBytes } = body;
      return Promise.resolve({
        sizeBytes,
        version: key,
        chunks: partOf(body, range ?? { from: 0, to: sizeBytes }),
      });
    },
    list: never,
    delete: never,
    put: (key, body, call) => {
      last = { key, body };
      return output.put(key, body, call);
    },
    swap: (key, bytes, _, call) => output.put(key, bodyOf(bytes), call).then(() => key),
  };
  const ports = portsOf({ ...options, store });
  const { clusterId, commitIndex } = await ports.retry(() => source.barrier(ports.signal));
  const state = emptyState("backup", clusterId, ports.random);
  const head = { ...state.head, epoch: 1, goalIndex: commitIndex };
  const catalog = new Catalog(ports, { ...state, head }, undefined);
  let kept: Pack | undefined;
  const keeping: BackupSource = {
    barrier: (signal) => source.barrier(signal),
    cursorAt: (index, signal) => source.cursorAt(index, signal),
    newState: () => source.newState(),
    async pack(...call) {
      const pack = await source.pack(...call);
      await kept?.release?.();
      kept = pack;
      return { ...pack, release: undefined };
    },
  };
  const run = new BackupRun({ ...options, store, source: keeping }, catalog, true);
  try {
    return await run.run();
  } finally {
    await kept?.release?.();
  }
}

async function* partOf(body: ObjectBody, { from, to }: ByteRange): AsyncGenerator<Uint8Array> {
  let at = 0;
  for await (const chunk of body.chunks()) {
    if (at >= to) return;
    yield chunk.subarray(Math.max(0, from - at), to - at);
    at += chunk.length;
  }
}

function portsOf(options: BackupOptions): CatalogPorts {
  return { ...commandPorts(options), pageRowsMax: options.limits?.pageRowsMax };
}

class BackupRun {
  readonly #options: BackupOptions;
  readonly #limits: limits.WriterLimits;
  readonly #catalog: Catalog;
  readonly #isOneTime: boolean;
  readonly #counts = { entries: 0, packs: 0, uploadedBytes: 0, rewrittenPacks: 0, expiredPacks: 0 };
  #totalEntries = 0;
  #hasMissedErasures = false;

  constructor(options: BackupOptions, catalog: Catalog, isOneTime: boolean) {
    this.#isOneTime = isOneTime;
    this.#options = options;
    this.#limits = { ...limits.writerLimits, ...options.limits };
    this.#catalog = catalog;
  }

  async run(): Promise<BackupSummary> {
    const catalog = this.#catalog;
    const { source, clock = systemClock } = this.#options;
    const isOneTime = this.#isOneTime;
    const run = {
      catalog,
      source,
      clock,
      uploadsMax: isOneTime ? 1 : this.#limits.packUploadsMax,
      listAfterMs: isOneTime ? Infinity : this.#limits.packIntervalMs,
      onUploaded: (row: Row) => this.#uploaded(row),
      onMissedErasures: (index: number) => {
        if (!this.#hasMissedErasures) this.#options.onMissedErasures?.(index);
        this.#hasMissedErasures = true;
      },
      onListed: async () => {
        const isCrowded = catalog.head.erasures.length >= this.#limits.pendingErasuresMax;
        if (isCrowded && !isOneTime) await this.#newCleaner().erase();
      },
    };
    const previousEnd = catalog.head.packsEnd;
    await PackRun.with(run, (packs) => this.#copy(packs));
    const gaps = gapsAfter(catalog.packs, previousEnd);
    const end = catalog.packs.at(-1)?.after;
    if (end === undefined) {
      const message =
        "the server has no committed entries yet: try again when the cluster has a leader";
      throw new ProglogError("UNAVAILABLE", message);
    }
    if (!isOneTime) {
      this.#report("cleaning");
      await this.#newCleaner().clean();
    }
    return {
      ...this.#counts,
      clusterId: catalog.head.owner,
      lastIndex: end.index - 1,
      lastAppendedAt: end.appendedAt,
      totalBytes: sizeOf(catalog.packs),
      gaps,
    };
  }

  /**
   * Copies the entries up to the server's commit index. If the server removes records meanwhile, a pack may lack them,
   * and is then restorable only together with the later entry that removed them. In that case, this copies another
   * round, up to the new commit index.
   */
  async #copy(run: PackRun): Promise<void> {
    const { retry, signal } = this.#catalog.ports;
    for (let round = 0; round < limits.backupRoundsMax; round++) {
      const state = await retry(() => this.#options.source.barrier(signal));
      const { firstIndex, commitIndex } = state;
      this.#totalEntries += Math.max(0, commitIndex + 1 - Math.max(firstIndex, run.nextIndex));
      this.#report("copying");
      await run.copy(firstIndex, commitIndex);
      if (run.requiredCommitIndex <= commitIndex) return;
    }
    throw new ProglogError(
      "UNAVAILABLE",
      "the server is deleting records faster than the backup can copy them: use a faster store, or increase retention",
    );
  }

  #newCleaner(): Cleaner {
    const { clock = systemClock, retentionMs = 0 } = this.#options;
    return new Cleaner({
      catalog: this.#catalog,
      clock,
      retentionMs,
      ages: new PackAges(clock, this.#catalog.packs.at(-1)?.after.appendedAt ?? 0),
      // Do not throttle the cleaner. `examinedPacksMax` and `pause` exist to keep it from slowing down a server's
      // appends, but a backup runs in a CLI process that serves no appends.
      examinedPacksMax: Infinity,
      onRewritten: (_, replacedCount) => (this.#counts.rewrittenPacks += replacedCount),
      onUnproven: (inputs, { missing: { topicId, partition, from, to } }) => {
        const message =
          `the rewritten version of the backup objects from ${keyOf(inputs[0] as Row)} onwards was missing offsets ${from} to ${to - 1} of partition ${partition} of topic ${topicId}, so the originals were kept. ` +
          "All new entries were backed up. Run proglog archive verify. If it does not find any damage, report this as a bug";
        throw new ProglogError("DATA_LOSS", message);
      },
      onExpired: (count) => (this.#counts.expiredPacks += count),
    });
  }

  #uploaded(row: Row): void {
    this.#counts.entries += row.after.index - row.before.index;
    this.#counts.packs += 1;
    this.#counts.uploadedBytes += objectBytes(row);
    this.#report("copying");
  }

  #report(phase: BackupProgress["phase"]): void {
    const { entries: doneEntries, uploadedBytes } = this.#counts;
    const totalEntries = phase === "copying" ? this.#totalEntries : doneEntries;
    this.#options.onProgress?.({ phase, doneEntries, totalEntries, uploadedBytes });
  }
}
