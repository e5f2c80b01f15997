import { below, seededRandom } from "../../src/base/index.ts";
import type { Random } from "../../src/base/index.ts";
import { Atlas } from "./atlas.ts";
import { diskFaults } from "./faults/disk.ts";
import { MEMBER_FAULTS } from "./faults/members.ts";
import { NETWORK_FAULTS } from "./faults/network.ts";
import { PROCESS_FAULTS } from "./faults/process.ts";
import { finalizeFault, REPAIRS, upgradeFault } from "./faults/repairs.ts";
import { SPELLS } from "./faults/spells.ts";
import { isAlone, TRACKS, Stage } from "./faults/stage.ts";
import type { Fault, FaultEvent, Track, StageDeps } from "./faults/stage.ts";
import { waitUnless } from "./wait.ts";

/** The time between two faults of a track. */
const GAP_MS_MIN = 300;
const GAP_MS_MAX = 3_000;
/**
 * A server whose disk was deleted rejoins after ten seconds under one leader. Of three servers,
 * only two are left until then, and with constant faults no leader lasts that long. So the other
 * tracks pause if a repair takes long, but not without limit.
 */
const HEALING_MS_FROM = 15_000;
const HEALING_MS_TO = 45_000;
/** The shares of a run for the upgrade, for the time before its finalization, and for a storm between two repairs. */
const UPGRADE_SHARE = 1 / 8;
const UNFINALIZED_SHARE = 1 / 3;
const STORM_SHARE = 1 / 4;
const STORM_MS_MAX = 45_000;
/** The storm before a spell is shorter, so that a run of five minutes has time for all of them. */
const SPELL_GAP_SHARE = 1 / 4;
/** Without storms, the time between repairs. Readers need it to learn what all servers have. */
const QUIET_MS_MAX = 12_000;
const CALM_PATIENCE_MS = 180_000;
/** Enough for each client to begin a wait, which ends when it has recovered from the storm. */
const RECOVERY_MS = 500;

export interface NemesisOptions extends Omit<StageDeps, "random"> {
  readonly seed: number;
  /** The planned duration of the faults. */
  readonly runMs: number;
  /** Kinds of faults. Default: all that this machine supports. */
  readonly only?: readonly string[] | undefined;
  /** Faults besides those of the servers. */
  readonly more: readonly Fault[];
  readonly onEvent: (event: FaultEvent) => void;
}

/**
 * Causes faults in an order that depends on the seed, until the end of the run. _Storms_, in which the
 * tracks overlap, alternate with _calm periods_, which have one repair or spell and nothing else.
 */
export class Nemesis {
  readonly events: FaultEvent[] = [];
  /** The possible kinds of faults. Others are listed with what this machine lacks. */
  readonly possible: readonly Fault[];
  readonly missing: Readonly<Record<string, string>>;
  readonly #options: NemesisOptions;
  readonly #atlas: Atlas;
  #isStormOver = false;
  #playing = 0;

  constructor(options: NemesisOptions) {
    const { lab, watch, only, more, runMs } = options;
    this.#options = options;
    this.#atlas = new Atlas(lab, watch);
    const all = [
      ...[...NETWORK_FAULTS, ...PROCESS_FAULTS, ...diskFaults(this.#atlas), ...MEMBER_FAULTS],
      ...[...REPAIRS, ...SPELLS, upgradeFault(runMs * UPGRADE_SHARE)],
      ...[finalizeFault(runMs * UNFINALIZED_SHARE), ...more],
    ];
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

  /** How often each repair, each spell and the finalization occurred. A run needs all of them, and a finished upgrade. */
  get needed(): Record<string, number> {
    const required = this.possible
      .filter(({ kind, track }) => isAlone(track) || kind === "finalize")
      .map(
        ({ kind, track }) =>
          [`${track}s "${kind}"`, this.events.filter((each) => each.kind === kind).length] as const,
      );
    return {
      ...Object.fromEntries(required),
      "finished upgrades": Number(this.#options.lab.isUpgraded),
    };
  }

  /** Resolves when the last fault has ended. */
  async run(): Promise<void> {
    await Promise.all(
      TRACKS.map((track, n) =>
        this.#runTrack(track, seededRandom(trackSeed(this.#options.seed, n))),
      ),
    );
  }

  /** Causes all faults of a track in random order, repeatedly. */
  async #runTrack(track: Track, random: Random): Promise<void> {
    // Spells take turns with the repairs, because neither may overlap the other.
    const deck = this.possible.filter(
      (fault) => (isAlone(fault.track) ? "repair" : fault.track) === track,
    );
    while (deck.length > 0 && !this.#options.signal.aborted) {
      for (const fault of shuffled(deck, random)) {
        const stage = new Stage({ ...this.#options, random });
        await (track === "repair"
          ? this.#playAlone(fault, stage)
          : this.#playInStorm(fault, stage));
      }
    }
  }

  async #playInStorm(fault: Fault, stage: Stage): Promise<void> {
    await stage.hold(GAP_MS_MIN, GAP_MS_MAX);
    if (fault.track !== "disk") await this.#letHeal(stage);
    await this.#letTimeoutsExpire(stage);
    await stage.until(() => !this.#isStormOver, Infinity);
    this.#playing++;
    await this.#play(fault, stage);
    this.#playing--;
  }

  /** Repairs and spells measure the waits that this version causes, so they follow the upgrade. */
  async #playAlone(fault: Fault, stage: Stage): Promise<void> {
    const { lab, waits, histories, runMs } = this.#options;
    const { journal } = histories;
    const hasStorms = this.possible.some(({ track }) => !isAlone(track));
    const gapMs = Math.min(runMs * STORM_SHARE, hasStorms ? STORM_MS_MAX : QUIET_MS_MAX);
    await waitUnless(fault.track === "spell" ? gapMs * SPELL_GAP_SHARE : gapMs, stage.signal);
    await stage.until(() => lab.isUpgraded, Infinity);
    this.#isStormOver = true;
    const isHealed = await stage.until(() => this.#isHealed(), CALM_PATIENCE_MS);
    await this.#letTimeoutsExpire(stage);
    await waitUnless(RECOVERY_MS, stage.signal);
    const healedMs = journal.nowMs;
    if (isHealed && (await stage.until(() => !waits.hasOpenBefore(healedMs), CALM_PATIENCE_MS))) {
      const play = (): Promise<void> => this.#play(fault, stage);
      await (fault.track === "spell" ? waits.patiently(play) : waits.calmly(play));
    } else if (!stage.isOver) {
      journal.violate(
        "no-recovery",
        `servers or clients have not recovered ${CALM_PATIENCE_MS} ms after a storm`,
      );
    }
    this.#isStormOver = false;
  }

  #isHealed(): boolean {
    const { lab, watch } = this.#options;
    const isBack = (at: number): boolean =>
      watch.status(at) !== undefined && watch.hasCaughtUp(at, 0);
    return this.#playing === 0 && lab.core.every(({ at }) => isBack(at)) && this.#atlas.isClear();
  }

  async #letHeal(stage: Stage): Promise<void> {
    const healingMs = this.#atlas.healingMs;
    if (healingMs < HEALING_MS_FROM) return;
    await stage.until(() => this.#atlas.healingMs < healingMs, HEALING_MS_TO - healingMs);
  }

  async #letTimeoutsExpire(stage: Stage): Promise<void> {
    await stage.until(() => !this.#options.waits.needsLastingLeader, CALM_PATIENCE_MS);
  }

  async #play({ kind, track, run }: Fault, stage: Stage): Promise<void> {
    if (stage.isOver) return;
    const beganMs = this.#options.histories.journal.nowMs;
    const event: FaultEvent = { kind, track, target: "", beganMs, endedMs: undefined };
    const happened = await run(stage);
    if (!happened) return;
    event.target = stage.target;
    event.endedMs = this.#options.histories.journal.nowMs;
    this.events.push(event);
    this.#options.onEvent(event);
  }
}

function trackSeed(seed: number, track: number): number {
  return seed * TRACKS.length + track;
}

function shuffled<T>(items: readonly T[], random: Random): T[] {
  const left = [...items];
  return items.map(() => left.splice(below(random, left.length), 1)[0] as T);
}
