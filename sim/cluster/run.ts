import { below, chance, type Random } from "../../src/base/index.ts";
import { runStorm, worldOf } from "../harness/index.ts";
import type { RunOptions, RunResult } from "../outcome.ts";
import { finale } from "../replica/finale.ts";
import { startStorageFaults } from "../replica/storage-faults.ts";
import { ServerClients } from "./clients.ts";
import { Fleet, type FleetOptions } from "./fleet.ts";
import { addInterleavedTopic } from "./interleaved-topic.ts";

const EXPECT = 3;

/** Runs whole servers, which bootstrap their cluster during the faults. */
export function runCluster(options: RunOptions): Promise<RunResult> {
  const world = worldOf(options);
  const fleet = new Fleet(world, drawOptions(world.random("options"), options.replicas));
  startStorageFaults(fleet);
  const clients = new ServerClients(fleet, 0.3);
  addInterleavedTopic(options, clients, fleet);
  return runStorm(options, fleet, clients, { finale });
}

/** The bootstrap waits for all servers, or for three; the others join later. */
function drawOptions(random: Random, hosts: number): FleetOptions {
  const expect = chance(random, 0.5) ? hosts : Math.min(hosts, EXPECT);
  const lieChance = [0, 0.02, 0.1, 0.3][below(random, 4)] ?? 0;
  const splitChance = [0, 0.5, 1][below(random, 3)] ?? 0;
  return { hosts, expect, rumours: { lieChance, splitChance } };
}
