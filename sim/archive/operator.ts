import { planRestore, restoreLog, type RestoreTarget } from "../../src/archive/index.ts";
import { below, chance, ProglogError, type Random } from "../../src/base/index.ts";
import { Log } from "../../src/log/index.ts";
import { ProducerTable } from "../../src/replica/index.ts";
import { FaultDisk } from "../disk/index.ts";
import { Process } from "../world/index.ts";
import type { Auditor } from "./auditor.ts";
import { lineageOf } from "./history.ts";
import type { Stage } from "./stage.ts";

/** More than the clocks of two machines differ. */
const SKEW_MS = 300;

/** Restores while the cluster runs, through the failing store, and has the results checked. */
export class Operator {
  readonly #stage: Stage;
  readonly #random: Random;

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
    if (isPromised && refusal?.code === "INVALID_ARGUMENT") stage.report("A4", refusal.message);
  }

  /** Restores to the ends of the packs with the least content: a later deletion may have taken it. */
  async restoreEmptiest(auditor: Auditor): Promise<void> {
    const { packs = [] } = (await auditor.look()) ?? {};
    const shareOf = ({ batchBytes, before, after }: (typeof packs)[number]): number =>
      batchBytes / (after.index - before.index);
    const long = packs.filter(({ before, after }) => after.index - before.index > 3);
    for (const { after, needs } of long.sort((a, b) => shareOf(a) - shareOf(b)).slice(0, 2)) {
      if (needs >= after.index) this.#stage.count("inexactPacks");
      await this.restore(auditor, { kind: "index", index: after.index - 1 });
    }
  }

  /** Returns the error if the restore was refused or gave up. */
  async restore(auditor: Auditor, target: RestoreTarget): Promise<ProglogError | undefined> {
    const stage = this.#stage;
    const random = this.#random;
    const process = new Process(stage.world, random, 0);
    process.begin();
    const ports = { store: auditor.bucket.clientOf(process), clock: process.clock, random };
    const erasedBefore = new Set(auditor.erasedValues);
    try {
      const plan = await planRestore({ ...ports, target });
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
      await restoreLog({ ...ports, plan, log });
      await log.startAsOf(plan.index);
      await auditor.checkRestored({ ...plan, log, producers }, erasedBefore);
      stage.count("restores");
      return undefined;
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      if (error.code === "INVALID_ARGUMENT") stage.count("refusedRestores");
      else if (error.code !== "UNAVAILABLE")
        stage.report("A1", `a restore failed: ${error.message}`);
      return error;
    } finally {
      process.end();
    }
  }
}
