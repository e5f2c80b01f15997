/**
 * # slow: whole servers on slow disks and links
 *
 * A storm demands progress only after its faults, so it accepts a cluster that is down while its disks
 * are slow. Here one _spell_ follows the other, and each lasts until the cluster has worked under it.
 *
 * - B4: each running server with intact links acknowledges five large appends in a row within
 *   `patienceMs`: after the spell has begun, after the leader has died, and after it has returned.
 *
 * Half of the seeds begin with the crashes and partitions of a storm, during the first spell. All rules
 * of the subject `cluster` hold too.
 */
import { below, chance, type Random } from "../../src/base/index.ts";
import { Fleet } from "../cluster/fleet.ts";
import { addInterleavedTopic } from "../cluster/interleaved-topic.ts";
import { type Nemesis, type Play, runStorm, worldOf } from "../harness/index.ts";
import type { RunOptions, RunResult } from "../outcome.ts";
import { restartAndVerify } from "../replica/finale.ts";
import { drawSwarm, QUIET, type Swarm } from "../world/index.ts";
import { PatientClients } from "./clients.ts";
import { applySpell, describeSpell, drawSpell, NO_SPELL, type Spell } from "./spell.ts";

const STORM_MS = 15_000;
/** A start makes many fsyncs, one after the other. */
const START_MS_MAX = 120_000;
const CALM_MS_MAX = 5_000;

/** Time to notice the fault, and a number of steps that each need an fsync and a round trip. */
function patienceMs({ syncMs, roundTripMs }: Spell): number {
  return 30_000 + 60 * (syncMs + roundTripMs);
}

export async function runSlow(options: RunOptions): Promise<RunResult> {
  const world = worldOf(options);
  const { replicas, seed, minutes } = options;
  const random = world.random("spells");
  const hasStorm = chance(random, 0.5);
  const rumours = { lieChance: 0, splitChance: 0 };
  const swarm = swarmOf(drawSwarm(world.random("swarm")), hasStorm);
  const fleet = new Fleet(world, { hosts: replicas, expect: replicas, rumours }, swarm);
  const clients = new PatientClients(fleet, 0.3);
  addInterleavedTopic(options, clients, fleet);
  const storm = async (play: Play, nemesis: Nemesis): Promise<void> => {
    const trial = new Trial(play, fleet, clients, random);
    await (hasStorm ? trial.afterStorm(seed, nemesis) : trial.afterBootstrap(seed));
    for (let n = 1; world.nowMs < 60_000 * minutes && fleet.violations.length === 0; n++) {
      await trial.afterBootstrap(seed + n);
    }
  };
  return runStorm(options, fleet, clients, { storm, finale: restartAndVerify });
}

/**
 * Only faults that end with the storm: a damaged disk or a removed server would be a further one.
 * Tiny segments would need several fsyncs for each record.
 */
function swarmOf(drawn: Swarm, hasStorm: boolean): Swarm {
  const { crashes, powerCuts, pauses, partitions, clogs, resets, transfers, tickMs } = drawn;
  const storm = { crashes, powerCuts, pauses, partitions, clogs, resets, transfers };
  return {
    ...QUIET,
    ...(hasStorm && storm),
    tickMs,
    tiny: false,
    load: 1,
    topics: false,
    sorts: undefined,
    variesDiskDelays: true,
  };
}

/** Leads a cluster through spells. */
class Trial {
  readonly #play: Play;
  readonly #fleet: Fleet;
  readonly #clients: PatientClients;
  readonly #random: Random;
  #spell: Spell = NO_SPELL;

  constructor(play: Play, fleet: Fleet, clients: PatientClients, random: Random) {
    this.#play = play;
    this.#fleet = fleet;
    this.#clients = clients;
    this.#random = random;
  }

  /** The spell begins before the servers have a cluster. */
  async afterStorm(number: number, nemesis: Nemesis): Promise<void> {
    this.#apply(drawSpell(number, this.#random, this.#fleet));
    await this.#play.run(STORM_MS);
    nemesis.stop();
    await this.#untilAllServe();
    await this.#endure("after a storm");
  }

  async afterBootstrap(number: number): Promise<void> {
    const fleet = this.#fleet;
    await this.#play.until("all servers agree", () => fleet.hasConverged(), fleet.settleMs);
    await this.#play.run(below(this.#random, CALM_MS_MAX));
    this.#apply(drawSpell(number, this.#random, fleet));
    await this.#endure("after the fault began");
  }

  async #endure(when: string): Promise<void> {
    const fleet = this.#fleet;
    // A leader may die before any server has measured the fault.
    if (chance(this.#random, 0.7)) await this.#demandProgress(when);
    const leader = fleet.leader();
    if (leader !== undefined && fleet.violations.length === 0) {
      const how = chance(this.#random, 0.5) ? "kill" : "power";
      fleet.world.note(how, leader.number);
      leader.crash(how);
      await this.#demandProgress(`after the leader ${leader.name} died`);
      fleet.restart(leader);
      await this.#untilAllServe();
    }
    await this.#demandProgress("after all servers had started");
    this.#apply(NO_SPELL);
    fleet.count("spells");
  }

  #apply(spell: Spell): void {
    this.#spell = spell;
    applySpell(spell, this.#random, this.#fleet);
  }

  #untilAllServe(): Promise<void> {
    const isServing = (): boolean => this.#fleet.machines.every(({ served }) => served);
    return this.#play.until("all servers have started", isServing, START_MS_MAX);
  }

  /** B4. Without a majority of such servers, a pause passes instead. */
  async #demandProgress(when: string): Promise<void> {
    const fleet = this.#fleet;
    const spell = this.#spell;
    if (fleet.violations.length > 0) return;
    const hosts = fleet.machines.filter((host) => host.isUp && host !== spell.drops?.host);
    if (hosts.length <= fleet.machines.length / 2) return this.#play.run(CALM_MS_MAX);
    const limitMs = patienceMs(spell);
    const beganMs = fleet.world.nowMs;
    let open = hosts.length;
    for (const host of hosts) {
      this.#clients.insist(host, beganMs + limitMs, (failure) => {
        open -= 1;
        if (failure === undefined) return;
        const what = `${host.name} makes no progress for ${limitMs} ms ${when}`;
        fleet.report(
          "B4",
          `with ${describeSpell(spell)}, ${what} (${failure}); ${fleet.describe()}`,
        );
      });
    }
    await this.#play.run(2 * limitMs, () => open === 0);
  }
}
