import type { ReleaseOptions } from "../../src/agent/cluster/releases.ts";
import { BASE_LEVEL, below, chance, FEATURE_LEVEL_MAX, type Random } from "../../src/base/index.ts";
import type { Replica } from "../../src/cluster/replica/index.ts";
import type { Host } from "../cluster/host.ts";
import type { Clients, Outcome } from "../harness/index.ts";
import { isOlder, type MixedFleet } from "./fleet.ts";
import type { History } from "./history.ts";

const RESTARTS_PER_MINUTE = 10;
const UPGRADES_OF_ALL_PER_MINUTE = 3;
const REQUESTS_PER_MINUTE = 60;
const DOWN_MS_MAX = 3_000;
const EARLY_UPGRADE_MS = 1_000;
const HANG_CHANCE = 0.25;
/** Longer than the leader waits for a confirmation. */
const HANG_MS = 4_000;
/** A cluster is founded by at least this many servers. */
const FOUNDERS_MIN = 3;
const OLDEST_RELEASE: ReleaseOptions = { supportedLevel: BASE_LEVEL };
/** Every fifth request goes to a random server, which may be a deposed leader. */
const LEADER_CHANCE = 0.8;

/** Upgrades servers, rolls them back, and finalizes, preferably while a server is away. */
export class Operator {
  readonly #fleet: MixedFleet;
  readonly #clients: Clients<Host>;
  readonly #random: Random;
  readonly #history: History;
  /** From 0 to 1: how much of the storm has passed. */
  #progress: () => number = () => 0;
  #topics = 0;

  constructor(fleet: MixedFleet, clients: Clients<Host>, history: History) {
    this.#fleet = fleet;
    this.#clients = clients;
    this.#history = history;
    this.#random = fleet.world.random("operator");
    for (const [at, host] of fleet.machines.entries()) {
      if (history === "founded-oldest") {
        fleet.install(host, OLDEST_RELEASE);
      } else if (history === "founded-mixed" && at <= fleet.machines.length - FOUNDERS_MIN) {
        const level = BASE_LEVEL + below(this.#random, 2);
        const isHeld = chance(this.#random, 0.5);
        fleet.install(host, isHeld ? { heldLevel: level } : { supportedLevel: level });
      }
    }
  }

  /** Works until the clients stop. */
  begin(stormMs: number): void {
    const fleet = this.#fleet;
    const beganMs = fleet.world.nowMs;
    this.#progress = () => (fleet.world.nowMs - beganMs) / stormMs;
    this.#clients.repeat(RESTARTS_PER_MINUTE, () => {
      this.#reinstall(fleet.machines[below(this.#random, fleet.machines.length)] as Host);
    });
    this.#clients.repeat(UPGRADES_OF_ALL_PER_MINUTE, () => {
      this.#upgradeAll(chance(this.#random, 0.5) ? DOWN_MS_MAX : 1);
    });
    this.#clients.repeat(REQUESTS_PER_MINUTE, () => this.#request());
    if (this.#history === "founded-oldest" && chance(this.#random, 0.5)) {
      fleet.world.after(EARLY_UPGRADE_MS, () => this.#upgradeEarly());
    }
    if (this.#history !== "founded-current") this.#clients.later(stormMs / 2, () => this.#grow());
    fleet.onLearner = (host) => {
      if (!fleet.haveFaultsEnded && chance(this.#random, 0.7)) this.#reinstall(host);
    };
  }

  /** The highest level in any running server's log, but at least the base level. */
  get #level(): number {
    return Math.max(
      BASE_LEVEL,
      ...this.#fleet.machines.map(({ log }) => log?.control.featureLevel ?? 0),
    );
  }

  /** A log has only a few rises, so the requests spread them over the storm. */
  get #goal(): number {
    const rises = Math.ceil(this.#progress() * (FEATURE_LEVEL_MAX - BASE_LEVEL));
    return Math.min(this.#levelMax, BASE_LEVEL + rises);
  }

  /** The last level would end all rollbacks, so it waits for the first one. */
  get #levelMax(): number {
    return FEATURE_LEVEL_MAX - ("rollbacks" in this.#fleet.counts ? 0 : 1);
  }

  /** Restarts a server with another release, and finalizes while it hangs or is down. */
  #reinstall(host: Host): void {
    const fleet = this.#fleet;
    const downMs = 100 + below(this.#random, DOWN_MS_MAX);
    fleet.install(host, this.#drawRelease());
    if (host.isUp && chance(this.#random, HANG_CHANCE)) {
      fleet.world.note("hang", host.number);
      host.process.pause(HANG_MS);
      fleet.world.after(HANG_MS - 1, () => {
        if (!fleet.haveFaultsEnded) fleet.takeDown(host, 100);
      });
    } else {
      fleet.takeDown(host, downMs);
    }
    this.#clients.later(downMs / 2, () => {
      const level = this.#level + 1;
      if (level <= this.#levelMax) this.#finalize(level, false);
    });
  }

  /** Upgrades all servers, one after another or together. Single restarts would rarely leave all on the newest release. */
  #upgradeAll(spreadMs: number): void {
    const fleet = this.#fleet;
    for (const host of fleet.machines) {
      if (Object.keys(host.release).length === 0) continue;
      this.#clients.later(spreadMs, () => {
        fleet.install(host, {});
        fleet.takeDown(host, 100);
      });
    }
  }

  /** Upgrades all servers together while the log is below the base level. Single restarts usually raise it first. */
  #upgradeEarly(): void {
    const { machines, haveFaultsEnded } = this.#fleet;
    // The restart could otherwise truncate the old level, and the storm would lack its rise from that level.
    const holders = machines.filter(({ log }) => (log?.control.featureLevel ?? 0) > 0);
    if (!haveFaultsEnded && holders.length > machines.length / 2) this.#upgradeAll(1);
  }

  /** Adds a server to an upgraded cluster. Random joins rarely make a learner the only obstacle to a finalize. */
  #grow(): void {
    if (!this.#fleet.oneCluster.isMade) return;
    this.#upgradeAll(1);
    this.#fleet.addServer();
  }

  #drawRelease(): ReleaseOptions {
    const draw = below(this.#random, 10);
    if (draw === 0) return { heldLevel: Math.min(this.#level, FEATURE_LEVEL_MAX - 1) };
    return draw < 5 ? this.#olderRelease() : {};
  }

  /** Usually the release can open the log as it is now, but an operator can also go back too far. */
  #olderRelease(): ReleaseOptions {
    const oldest = Math.max(BASE_LEVEL, this.#level - (chance(this.#random, 0.1) ? 1 : 0));
    const newest = FEATURE_LEVEL_MAX - 1;
    return { supportedLevel: chance(this.#random, 0.5) ? newest : Math.min(oldest, newest) };
  }

  #request(): void {
    const draw = below(this.#random, 10);
    if (draw < 6) this.#finalize(this.#goal, false);
    else if (draw < 8) this.#finalize(FEATURE_LEVEL_MAX, true);
    else this.#createTopic();
  }

  #finalize(levelMax: number, isDryRun: boolean): void {
    this.#ask(async ({ levels, isLeading }, { release }) => {
      if (isLeading && !isOlder(release)) await levels.finalize({ isDryRun, levelMax });
    });
  }

  #createTopic(): void {
    const topic = `t${++this.#topics}`;
    const to = { topic, partition: 0, create: true };
    this.#ask((_, { served }) => served?.append({ value: Buffer.from(topic) }, { to }));
  }

  #ask(request: (replica: Replica, host: Host) => Promise<unknown> | undefined): void {
    this.#clients.ask(
      async (_, host) => request(host.replica as Replica, host),
      (outcome) => {
        if (lacksServer(outcome)) this.#fleet.count("rejections.missingServer");
      },
      LEADER_CHANCE,
    );
  }
}

function lacksServer(outcome: Outcome<unknown>): boolean {
  if ("value" in outcome || outcome.failed === "timeout") return false;
  return outcome.failed.message.includes("there is no response from");
}
