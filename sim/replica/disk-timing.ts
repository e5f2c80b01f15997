import { below, chance, type Random } from "../../src/base/index.ts";
import { type DiskCall, type DiskCallKind, isSync } from "../disk/faults.ts";
import type { Site } from "../harness/index.ts";
import { Bandwidth } from "../world/index.ts";
import { exponential } from "../world/world.ts";

const WRITE_MS = 0.05;
const CALL_MS_MEAN_MIN = 0.1;
/** The other calls complete immediately. Each delay is an event, and events are what a run costs. */
const DELAYED_SHARE = 1 / 3;
const STALL_CHANCES = [0.0002, 0.001, 0.003] as const;
/** These calls are rare, and they are the steps that change a log's segments. */
const STRUCTURAL_KINDS: ReadonlySet<DiskCallKind> = new Set([
  "rename",
  "unlink",
  "truncate",
  "list",
]);
const STRUCTURAL_STALL_FACTOR = 4;
const STALL_MS = [5, 20, 50, 100, 500] as const;

/**
 * The durations of one machine's disk calls. In a storm they vary, and some calls _stall_ for long enough that
 * another task runs from start to end meanwhile.
 */
export class DiskTiming {
  /** A write only fills the page cache. An fsync or a durable write waits until all earlier writes are stored. */
  readonly bandwidth: Bandwidth;
  readonly #site: Site;
  readonly #random: Random;
  readonly #stallChance: number;

  constructor(site: Site, machineNumber: number) {
    this.bandwidth = new Bandwidth(site.world);
    this.#site = site;
    this.#random = site.world.random(`disk timing ${machineNumber}`);
    this.#stallChance = STALL_CHANCES[below(this.#random, STALL_CHANCES.length)] as number;
  }

  delayMs(call: DiskCall): number {
    const site = this.#site;
    const { kind } = call;
    const isWrite = kind === "write" || kind === "durableWrite";
    const storedMs = this.bandwidth.use(isWrite ? call.bytes : 0);
    if (isSync(call)) return site.syncMs() + site.addedSyncMs() + this.#stallMs(kind) + storedMs;
    const meanMs = isWrite ? WRITE_MS : site.swarm.readMs;
    const addedMs = kind === "durableWrite" ? site.addedSyncMs() + storedMs : 0;
    return this.#around(meanMs) + addedMs + this.#stallMs(kind);
  }

  /** Mostly the start or the end of the call, because a moment between them costs a second event. */
  effectShare(): number {
    if (!this.#site.swarm.variesDiskDelays) return 1;
    return chance(this.#random, 0.1) ? 0.5 : below(this.#random, 2);
  }

  #around(meanMs: number): number {
    if (!this.#site.swarm.variesDiskDelays) return meanMs;
    if (!chance(this.#random, DELAYED_SHARE)) return 0;
    return exponential(this.#random, Math.max(meanMs, CALL_MS_MEAN_MIN) / DELAYED_SHARE);
  }

  #stallMs(kind: DiskCallKind): number {
    if (!this.#site.swarm.variesDiskDelays || this.#site.haveFaultsEnded) return 0;
    const factor = STRUCTURAL_KINDS.has(kind) ? STRUCTURAL_STALL_FACTOR : 1;
    if (!chance(this.#random, factor * this.#stallChance)) return 0;
    return STALL_MS[below(this.#random, STALL_MS.length)] as number;
  }
}
