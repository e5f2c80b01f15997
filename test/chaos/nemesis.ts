import { below, seededRandom } from "../../src/base/index.ts";
import type { Random } from "../../src/base/index.ts";
import { Atlas } from "./atlas.ts";
import { diskFaults } from "./faults/disk.ts";
import { MEMBER_FAULTS } from "./faults/members.ts";
import { NETWORK_FAULTS } from "./faults/network.ts";
import { PROCESS_FAULTS } from "./faults/process.ts";
import { LANES, Stage } from "./faults/stage.ts";
import type { Fault, FaultEvent, Lane, StageDeps } from "./faults/stage.ts";

/** The time between two faults of a lane. */
const GAP_MS_MIN = 300;
const GAP_MS_MAX = 3_000;
/**
 * A server whose disk was deleted rejoins after ten seconds under one leader. Of three servers,
 * only two are left until then, and with constant faults no leader lasts that long. So the other
 * lanes pause if a repair takes long, but not without limit.
 */
const HEALING_MS_FROM = 15_000;
const HEALING_MS_TO = 45_000;

export interface NemesisOptions extends Omit<StageDeps, "random"> {
  readonly seed: number;
  /** Kinds of faults. Default: all that this machine supports. */
  readonly only?: readonly string[] | undefined;
  /** Faults besides those of the servers. */
  readonly more?: readonly Fault[];
  /** Each fault waits for this. */
  readonly before?: (stage: Stage) => Promise<unknown>;
}

/** Causes faults in an order that depends on the seed, until the end of the run. */
export class Nemesis {
  readonly events: FaultEvent[] = [];
  /** The possible kinds of faults. Others are listed with what this machine lacks. */
  readonly possible: readonly Fault[];
  readonly missing: Readonly<Record<string, string>>;
  readonly #options: NemesisOptions;
  readonly #atlas: Atlas;

  constructor(options: NemesisOptions) {
    const { lab, watch, only, more = [] } = options;
    this.#options = options;
    this.#atlas = new Atlas(lab, watch);
    const disk = diskFaults(this.#atlas);
    const all = [...NETWORK_FAULTS, ...PROCESS_FAULTS, ...disk, ...MEMBER_FAULTS, ...more];
    const unknown = only?.find((kind) => !all.some((fault) => fault.kind === kind));
    if (unknown !== undefined) throw new Error(`there is no fault "${unknown}"`);
    const chosen = all.filter(({ kind }) => only?.includes(kind) ?? true);
    const lacking = chosen.flatMap(({ kind, missing }) => {
      const what = missing?.(lab);
      return what === undefined ? [] : [[kind, what] as const];
    });
    this.missing = Object.fromEntries(lacking);
    this.possible = chosen.filter(({ kind }) => !(kind in this.missing));
  }

  /** Resolves when the last fault has ended. */
  async run(): Promise<void> {
    await Promise.all(
      LANES.map((lane, n) => this.#runLane(lane, seededRandom(laneSeed(this.#options.seed, n)))),
    );
  }

  /** Causes all faults of a lane in random order, repeatedly. */
  async #runLane(lane: Lane, random: Random): Promise<void> {
    const deck = this.possible.filter((fault) => fault.lane === lane);
    while (deck.length > 0 && !this.#options.signal.aborted) {
      for (const fault of shuffled(deck, random)) {
        const stage = new Stage({ ...this.#options, random });
        await stage.hold(GAP_MS_MIN, GAP_MS_MAX);
        if (lane !== "disk") await this.#letHeal(stage);
        await this.#options.before?.(stage);
        if (stage.isOver) return;
        await this.#play(fault, stage);
      }
    }
  }

  async #letHeal(stage: Stage): Promise<void> {
    const healingMs = this.#atlas.healingMs;
    if (healingMs < HEALING_MS_FROM) return;
    await stage.until(() => this.#atlas.healingMs < healingMs, HEALING_MS_TO - healingMs);
  }

  async #play({ kind, lane, run }: Fault, stage: Stage): Promise<void> {
    const beganMs = this.#options.histories.journal.nowMs;
    const event: FaultEvent = { kind, lane, target: "", beganMs, endedMs: undefined };
    const happened = await run(stage);
    if (!happened) return;
    event.target = stage.target;
    event.endedMs = this.#options.histories.journal.nowMs;
    this.events.push(event);
  }
}

function laneSeed(seed: number, lane: number): number {
  return seed * LANES.length + lane;
}

function shuffled<T>(items: readonly T[], random: Random): T[] {
  const left = [...items];
  return items.map(() => left.splice(below(random, left.length), 1)[0] as T);
}
