/**
 * # upgrades: whole servers that are upgraded, rolled back and finalized
 *
 * During a storm, servers restart with older releases, with the newest one, or with `feature-level-max`. Meanwhile an
 * operator finalizes. The newest release is this code with more levels (`later-levels.ts`).
 *
 * - N1: before a rise above the base level, every member has run a release that allows the level. For a finalize, it
 *   has done so since the request.
 * - N2: only a finalize or the first leader of a cluster raises the log above the base level.
 * - N3: after the faults, with the newest release on all servers, a finalize reaches the highest level.
 * - N4: a leader decides no proposal while the log is below the base level.
 *
 * All rules of the subject `cluster` hold too. An older release is this code with a lower level (`fleet.ts`). The oldest
 * one stands in for 0.9.0, whose leader keeps the log below the base level, and is exempt from N4.
 */
import { chance, FEATURE_LEVEL_MAX, ProglogError } from "../../src/base/index.ts";
import { ServerClients } from "../cluster/clients.ts";
import { type Outcome, type Play, runStorm, worldOf } from "../harness/index.ts";
import type { RunOptions, RunResult } from "../outcome.ts";
import { restartAndVerify } from "../replica/finale.ts";
import { drawSwarm } from "../world/index.ts";
import { MixedFleet } from "./fleet.ts";
import { historyOf } from "./history.ts";
import { Operator } from "./operator.ts";

const EXPECT = 3;
const MEMBERSHIP_CHANGES_MIN = 3;
const BOOTSTRAP_MS_MAX = 60_000;

export function runUpgrades(options: RunOptions): Promise<RunResult> {
  const world = worldOf(options);
  const { replicas: hosts, seed, minutes } = options;
  const drawn = drawSwarm(world.random("swarm"));
  const membershipChanges = Math.max(drawn.membershipChanges, MEMBERSHIP_CHANGES_MIN);
  const swarm = { ...drawn, membershipChanges };
  const expect = chance(world.random("options"), 0.5) ? hosts : Math.min(hosts, EXPECT);
  const rumours = { lieChance: 0.02, splitChance: 0 };
  const fleet = new MixedFleet(world, { hosts, expect, rumours }, swarm);
  const clients = new ServerClients(fleet, 0.3);
  const operator = new Operator(fleet, clients, historyOf(seed));
  const storm = async (play: Play): Promise<void> => {
    await play.run(BOOTSTRAP_MS_MAX, () => (fleet.leader()?.log?.control.featureLevel ?? 0) > 0);
    operator.begin(60_000 * minutes);
    await play.run(60_000 * minutes);
  };
  return runStorm(options, fleet, clients, { storm, finale });
}

/** N3. */
async function finale(play: Play<MixedFleet>): Promise<void> {
  const fleet = play.cluster;
  const outcome = await finalize(play);
  if ("failed" in outcome && play.violations.length === 0) {
    fleet.report("N3", `the finalize fails: ${String(outcome.failed)}; ${fleet.describe()}`);
  }
  await restartAndVerify(play);
  if (play.violations.length > 0) return;
  for (const { name, log } of fleet.machines) {
    const level = log?.control.featureLevel;
    play.expect("N3", level === FEATURE_LEVEL_MAX, `${name} ends at level ${level}`);
  }
}

async function finalize(play: Play<MixedFleet>): Promise<Outcome<unknown>> {
  const fleet = play.cluster;
  await play.until("all members agree", () => fleet.hasConverged(), fleet.settleMs);
  const replica = fleet.leader()?.replica;
  if (replica === undefined || play.violations.length > 0) return { failed: "timeout" };
  const outcome = replica.levels.finalize({ isDryRun: false }).then(
    (value) => ({ value }),
    (failed: unknown) => {
      if (!(failed instanceof ProglogError)) throw failed;
      return { failed };
    },
  );
  return (await play.answer<Outcome<unknown>>(outcome)) ?? { failed: "timeout" };
}
