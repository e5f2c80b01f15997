import { BASE_LEVEL, FEATURE_LEVEL_MAX } from "../../src/base/index.ts";
import type { ConfigurationMember } from "../../src/base/index.ts";
import type { Site } from "../harness/index.ts";

/** A finalize that a server has not completed yet. */
export interface OpenFinalize {
  readonly atMs: number;
  /** The highest level that the operator has allowed. */
  readonly levelMax: number;
}

/** A leader appends an entry that raises the feature level. */
export interface Rise {
  readonly leader: ConfigurationMember;
  readonly isFirstLeader: boolean;
  readonly previousLevel: number;
  readonly level: number;
  readonly members: readonly ConfigurationMember[];
  /** The oldest comes first. */
  readonly finalizes: readonly OpenFinalize[];
}

/** Judges each rise by what the processes really ran, not by what they announced. See `run.ts` for the rules. */
export class RiseChecker {
  readonly #site: Pick<Site, "world" | "report" | "count">;
  /** By replica id, then by level: when the server last ran a release that allowed the level. */
  readonly #allowedAtMs: Map<number, number[]> = new Map();

  constructor(site: Pick<Site, "world" | "report" | "count">) {
    this.#site = site;
  }

  /** A server has handled an event, so it is neither stopped nor hung. */
  ran(replicaId: number, allowedLevel: number): void {
    const times = this.#allowedAtMs.get(replicaId) ?? Array<number>(FEATURE_LEVEL_MAX + 1).fill(-1);
    this.#allowedAtMs.set(replicaId, times.fill(this.#site.world.nowMs, 0, allowedLevel + 1));
  }

  rose(rise: Rise): void {
    const site = this.#site;
    const { leader, isFirstLeader, previousLevel, level } = rise;
    const finalize = rise.finalizes.find(({ levelMax }) => levelMax >= level);
    site.world.note("rise", level);
    if (level <= BASE_LEVEL) {
      if (previousLevel > 0) site.count("risesFromOldLevel");
    } else if (isFirstLeader && previousLevel === 0) {
      site.count("risesAtCreation");
      this.#checkAllowed(rise, 0);
    } else if (finalize === undefined) {
      site.report("N2", `${leader.name} raises the log to level ${level} without a finalize`);
    } else {
      site.count("finalizes");
      this.#checkAllowed(rise, finalize.atMs);
    }
  }

  #checkAllowed({ leader, level, members }: Rise, askedAtMs: number): void {
    for (const { name, replicaId } of members) {
      const atMs = this.#allowedAtMs.get(replicaId)?.[level] ?? -1;
      if (atMs >= askedAtMs) continue;
      const since = atMs < 0 ? "ever" : `since ${Math.round(atMs)} ms`;
      this.#site.report(
        "N1",
        `${leader.name} raises the log to level ${level} for a request at ${Math.round(askedAtMs)} ms, but ${name} (${replicaId}) has not run a release that allows it ${since}`,
      );
    }
  }
}
