import {
  Downloads,
  planRestore,
  readArchive,
  restoreLog,
  type RestoreTarget,
} from "../../src/storage/archive/index.ts";
import { type Row, TAIL_PREFIX } from "../../src/storage/archive/packs/row.ts";
import { below, chance, ProglogError, type Random } from "../../src/base/index.ts";
import { Log } from "../../src/storage/log/index.ts";
import { ProducerTable } from "../../src/cluster/replica/index.ts";
import { FaultDisk } from "../disk/index.ts";
import { Process } from "../world/index.ts";
import type { Auditor } from "./auditor.ts";
import { Bucket, type Client } from "./bucket.ts";
import { type Harm, harm, HARM_KINDS, type HarmKind, isAbout } from "./harm.ts";
import { lineageOf } from "./history.ts";
import type { Stage } from "./stage.ts";

/** More than the clocks of two machines differ. */
const SKEW_MS = 300;
/** The manual promises that a restore repeats a request for this long. */
const PATIENCE_MS = 60_000;
const FLAG = "--allow-lost-erasures";

/** A copy of an archive, which no writer changes. */
interface Copy {
  readonly bucket: Bucket;
  readonly harm: Harm;
  /** `erasedValues` of the auditor when the copy was made. */
  readonly erased: ReadonlySet<string>;
  /** Whether the harmed object is the last one. Nothing shows that a last tail object is missing. */
  readonly isLast: boolean;
}

/** Restores while the cluster runs, through the failing store, and has the results checked. */
export class Operator {
  readonly #stage: Stage;
  readonly #random: Random;
  #copies = 0;

  constructor(stage: Stage) {
    this.#stage = stage;
    this.#random = stage.world.random("operator");
  }

  /** Restores to an archived entry. Those just before a deletion or an erasure are the hard ones. */
  async restoreAny(auditor: Auditor): Promise<void> {
    const stage = this.#stage;
    const random = this.#random;
    const nodes = lineageOf(auditor.counted);
    const hard = nodes.filter(({ facts }) => facts?.kind === "remove" || facts?.kind === "delete");
    const node = chance(random, 0.7)
      ? hard[below(random, hard.length)]?.parent
      : nodes[below(random, nodes.length)];
    if (node === undefined) return;
    const { index, appendedAt } = node.entry;
    const refusal = await this.restore(auditor, { kind: "index", index });
    const { retentionMs } = stage.mixture;
    const isKept =
      retentionMs === 0 || stage.world.clock().now() - appendedAt < retentionMs - SKEW_MS;
    const isPromised = isKept && stage.isLossless && auditor === stage.archive;
    // A repair cannot bring back the records that the log has removed.
    if (isPromised && auditor.harms.length === 0 && refusal?.code === "INVALID_ARGUMENT") {
      stage.report("A4", refusal.message);
    }
  }

  /** Harms an object in a copy of the archive, and restores that copy as its refusals advise. */
  async restoreHarmed(
    auditor: Auditor,
    choice?: { readonly at: number; readonly kind: HarmKind },
  ): Promise<void> {
    const stage = this.#stage;
    const random = this.#random;
    const erased = new Set(auditor.erasedValues);
    const intact = auditor.intactCopy();
    const { packs = [], tail = [], nextIndex = 0 } = (await readArchive(intact)) ?? {};
    const rows = [...packs, ...tail];
    if (rows.length === 0) return;
    const among = tail.length > 0 && chance(random, 0.5) ? tail.length : rows.length;
    const row = rows.at(choice?.at ?? -1 - below(random, among)) as Row;
    const kind = choice?.kind ?? HARM_KINDS[below(random, HARM_KINDS.length)] ?? "lost";
    const bucket = new Bucket(
      stage.world,
      `copy ${++this.#copies}`,
      auditor.bucket.faults,
      intact.copy(),
    );
    const copy = {
      bucket,
      harm: harm(bucket.direct, row, kind, random),
      erased,
      isLast: row === rows.at(-1),
    };
    const isBefore = choice !== undefined || chance(random, 0.5);
    const index = isBefore
      ? row.before.index - 1 - below(random, 3)
      : row.before.index + below(random, nextIndex - row.before.index);
    const target = { kind: "index", index } as const;
    const isExact = await planRestore({
      store: intact,
      clock: stage.world.clock(),
      random,
      target,
    }).then(
      () => true,
      (error: unknown) => {
        if (error instanceof ProglogError && error.code === "INVALID_ARGUMENT") return false;
        throw error;
      },
    );
    if (!isExact) return;
    stage.count("harmedCopies");
    let refusal = await this.restore(auditor, target, copy);
    if (refusal === undefined) return;
    const advised = Number(/--to-index (\d+)/.exec(refusal.message)?.[1] ?? NaN);
    const hasFlag = refusal.message.includes(FLAG);
    if (!isBefore && Number.isNaN(advised)) return;
    if (hasFlag || !isBefore) {
      refusal = await this.restore(
        auditor,
        isBefore ? target : { kind: "index", index: advised },
        copy,
        hasFlag,
      );
    }
    if (refusal !== undefined && refusal.code !== "UNAVAILABLE") {
      stage.report(
        "A8",
        `${copy.harm.key} is ${kind}, and index ${isBefore ? index : advised} is refused: ${refusal.message}`,
      );
    }
  }

  /** Restores to the ends of the packs with the least content: a later deletion may have taken it. */
  async restoreEmptiest(auditor: Auditor): Promise<void> {
    const { packs = [] } = (await auditor.look()) ?? {};
    const shareOf = ({ batchBytes, before, after }: (typeof packs)[number]): number =>
      batchBytes / (after.index - before.index);
    const long = packs.filter(({ before, after }) => after.index - before.index > 3);
    for (const { after, requiredCommitIndex } of long
      .sort((a, b) => shareOf(a) - shareOf(b))
      .slice(0, 2)) {
      if (requiredCommitIndex >= after.index) this.#stage.count("inexactPacks");
      await this.restore(auditor, { kind: "index", index: after.index - 1 });
    }
  }

  /** Returns the error if the restore was refused or gave up. */
  async restore(
    auditor: Auditor,
    target: RestoreTarget,
    copy?: Copy,
    allowLostErasures = false,
  ): Promise<ProglogError | undefined> {
    const stage = this.#stage;
    const random = this.#random;
    const process = new Process(stage.world, random, 0);
    process.begin();
    const client = (copy ?? auditor).bucket.clientOf(process);
    const access = { store: client, clock: process.clock, random };
    const ports = { ...access, store: Downloads.of(access) };
    const erasedBefore = new Set(copy?.erased ?? auditor.erasedValues);
    try {
      const plan = await planRestore({ ...ports, target, allowLostErasures });
      const disk = new FaultDisk({ random, callsMax: 0 });
      await disk.makeDirectory("/log");
      const producers = new ProducerTable();
      const quiet = { scrubBytesPerSecond: 0, reclaimBytesPerSecond: 0, freeBytesMin: 0 };
      const { clock } = process;
      const log = await Log.open({
        ...quiet,
        directory: "/log",
        disk,
        clock,
        random,
        state: producers,
      });
      const continuesArchive = chance(random, 0.5);
      auditor.watchRestore(log, plan, continuesArchive ? plan.view.head.packsEnd : Infinity);
      await restoreLog({ ...ports, plan, log, continuesArchive });
      await log.startAsOf(plan.index);
      const mayForget =
        copy !== undefined && (allowLostErasures || (copy.isLast && copy.harm.kind === "lost"));
      const forgotten = [
        ...auditor.harms.filter(({ kind }) => kind === "lost"),
        ...(mayForget ? [copy.harm] : []),
      ];
      for (const value of forgotten.flatMap((each) => auditor.erasedInTail(each, plan.view))) {
        erasedBefore.delete(value);
      }
      if (copy !== undefined) this.#checkDownloads(client, copy.harm);
      await auditor.checkRestored({ ...plan, log, producers }, erasedBefore);
      stage.count("restores");
      return undefined;
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      const { code, message } = error;
      if (code === "INVALID_ARGUMENT") {
        stage.count("refusedRestores");
      } else if (code === "DATA_LOSS" && isAbout(copy ? [copy.harm] : auditor.harms, message)) {
        stage.count("harmedRestores");
      } else if (code !== "UNAVAILABLE") {
        stage.report("A1", `a restore failed: ${message}`);
      } else if (copy === undefined && /while they were being read|too fast/.test(message)) {
        stage.count("overtakenRestores");
      }
      // Less the rounding of the times.
      else if (client.longestFailureMs < PATIENCE_MS - 1) {
        stage.report("A7", `a restore gave up early: ${message}`);
      }
      return error;
    } finally {
      process.end();
    }
  }

  #checkDownloads({ downloadedBytes, objects }: Client, harmed: Harm): void {
    for (const [key, bytes] of downloadedBytes) {
      const sizeBytes = objects.get(key)?.length ?? 0;
      if (key.startsWith(TAIL_PREFIX) && key !== harmed.key && bytes > sizeBytes) {
        this.#stage.report(
          "A7",
          `a restore downloads ${bytes} bytes of ${key}, which has ${sizeBytes}`,
        );
      }
    }
  }
}
