/**
 * # greedy: whole servers with little bandwidth, and a writer that wants all of it
 *
 * In each _backfill_, disks or links get a bandwidth, and a greedy writer keeps seconds' worth of data in flight, at the
 * leader or through a follower. Its _neighbours_ send small appends, at the same server and at another one. They differ
 * from the writer in their principal, their client id, or only their connection.
 *
 * - F1: no append of the writer or of a neighbour fails.
 * - F2: the writer's own appends wait for seconds. Otherwise there was no backlog, and the other rules prove nothing.
 * - F3: a neighbour waits for only a few turns, however large the backlog is.
 * - F4: the writer gets most of the bandwidth.
 * - F5: principals get equal shares, as do the client ids of a principal, and the connections of a client id.
 * - F6: the appends of a connection are stored in order.
 * - F7: a new server with a slower disk becomes a voter while the backfill continues.
 *
 * F3 to F5 apply after a warm-up, in which the leader measures the new bandwidth, and all connections are as new as
 * the neighbours. Some backfills end with a leader crash. All rules of the subject `cluster` hold too.
 */
import { chance, DEFAULT_TARGET, type Random } from "../../src/base/index.ts";
import { Fleet } from "../cluster/fleet.ts";
import type { Host } from "../cluster/host.ts";
import { type Play, runStorm, worldOf } from "../harness/index.ts";
import type { RunOptions, RunResult } from "../outcome.ts";
import { restartAndVerify } from "../replica/finale.ts";
import { QUIET, type Swarm } from "../world/index.ts";
import { applyBottleneck, type Backfill, drawBackfill, removeBottleneck } from "./backfill.ts";
import { WRITER_TIMEOUT_MS, WritingClients } from "./clients.ts";
import { Load } from "./load.ts";

const BACKFILLS_PER_MINUTE = 3;
const WARM_UP_MS_MIN = 1_500;
const WARM_UP_MS_MAX = 5_000;
const MEASURED_MS = 3_000;
/** The time in which the servers delete the previous backfill. */
const REST_MS = 2_000;
/** The bandwidth of a new server's disk, relative to the cluster's. It would fall further behind an unchecked writer. */
const JOINER_SPEED = 0.8;
/** A join may take this many times as long as a copy of the log in an idle cluster, and `JOIN_MS` in addition. */
const JOIN_FACTOR = 4;
const JOIN_MS = 8_000;
/** A join costs as much CPU time as several backfills, so the shortest storms have none. */
const JOIN_MINUTES_MIN = 0.3;
/** Gossip can take seconds to report a new server. */
const DISCOVERY_MS_MAX = 20_000;

/** Disk calls do not stall, because the rules bound the waits. Smaller segments would need a roll for each batch. */
const SWARM: Swarm = {
  ...QUIET,
  tickMs: 50,
  tiny: false,
  topics: false,
  sorts: undefined,
  segmentBytesMax: 1_024 * 1_024,
};

export async function runGreedy(options: RunOptions): Promise<RunResult> {
  const world = worldOf(options);
  const { replicas, seed, minutes } = options;
  const rumours = { lieChance: 0, splitChance: 0 };
  const fleet = new Fleet(world, { hosts: replicas, expect: replicas, rumours }, SWARM);
  const clients = new WritingClients(fleet);
  const storm = async (play: Play): Promise<void> => {
    const trial = new Trial(play, fleet, clients, world.random("backfills"));
    trial.mayJoin = minutes >= JOIN_MINUTES_MIN;
    const count = Math.ceil(BACKFILLS_PER_MINUTE * minutes);
    for (let n = 0; n < count && fleet.violations.length === 0; n++) await trial.backfill(seed + n);
  };
  return runStorm(options, fleet, clients, { storm, finale: restartAndVerify });
}

/** Leads a cluster through backfills. */
class Trial {
  mayJoin = false;
  readonly #play: Play;
  readonly #fleet: Fleet;
  readonly #clients: WritingClients;
  readonly #random: Random;

  constructor(play: Play, fleet: Fleet, clients: WritingClients, random: Random) {
    this.#play = play;
    this.#fleet = fleet;
    this.#clients = clients;
    this.#random = random;
  }

  /** Of three consecutive numbers, one has a join, and one ends with a leader crash. A run has at most one join. */
  async backfill(number: number): Promise<void> {
    const play = this.#play;
    const fleet = this.#fleet;
    await play.until("all servers agree", () => fleet.hasConverged(), fleet.settleMs);
    await this.#deleteRecords();
    if (fleet.violations.length > 0) return;
    const backfill = drawBackfill(number, this.#random, fleet);
    applyBottleneck(backfill, fleet);
    const load = new Load(backfill, fleet, this.#clients, this.#random);
    await load.run(play, WARM_UP_MS_MIN);
    if (number % 3 === 0 && this.mayJoin) await this.#join(backfill, load);
    else await this.#measure(load);
    if (number % 3 === 1 && fleet.violations.length === 0) this.#crashLeader();
    load.stop();
    removeBottleneck(fleet);
    await play.until("all appends have ended", () => load.isIdle, 2 * WRITER_TIMEOUT_MS);
    load.checkOrder();
    fleet.count("backfills");
  }

  async #measure(load: Load): Promise<void> {
    const play = this.#play;
    await load.run(play, WARM_UP_MS_MAX, () => load.isWarm);
    const fromMs = play.world.nowMs;
    await load.run(play, MEASURED_MS);
    if (play.violations.length > 0) return;
    load.checkWaits(fromMs);
    load.checkBandwidth(fromMs);
  }

  /** Keeps the memory of a long run bounded, and the log short enough for a join. */
  async #deleteRecords(): Promise<void> {
    const fleet = this.#fleet;
    if (!("backfills" in fleet.counts)) return;
    const { replica } = fleet.leader() ?? {};
    if (replica === undefined) return;
    const before = replica.partitions.default.highWatermark;
    fleet.logStart.ordered(before);
    await this.#play.answer(replica.retention.removeBefore(DEFAULT_TARGET, before));
    await this.#play.run(REST_MS);
  }

  /** F7, and F3 during the join. */
  async #join({ bytesPerSecond }: Backfill, load: Load): Promise<void> {
    const fleet = this.#fleet;
    const leader = fleet.leader();
    if (leader === undefined || fleet.violations.length > 0) return;
    const fromMs = fleet.world.nowMs;
    const joiner = fleet.addServer();
    this.mayJoin = false;
    joiner.throttleDisk(JOINER_SPEED * bytesPerSecond);
    await load.run(this.#play, DISCOVERY_MS_MAX, () => fleet.members().includes(joiner));
    const isVoter = (): boolean =>
      leader.status?.configuration.voters.some(({ name }) => name === joiner.name) === true;
    // A joiner slows nothing until it has acknowledged entries, which takes seconds if the first message is large. The
    // log that it must copy grows freely until then.
    const isPaced = (): boolean => Number.isFinite(leader.replica?.consensus.joinPace.creditBytes);
    await load.run(this.#play, JOIN_MS, () => isPaced() || isVoter());
    const copyMs = (1_000 * leader.disk.usedBytes) / (JOINER_SPEED * bytesPerSecond);
    const limitMs = Math.round(JOIN_MS + JOIN_FACTOR * copyMs);
    await load.run(this.#play, limitMs, isVoter);
    if (fleet.violations.length > 0) return;
    load.expect("F7", isVoter(), `${joiner.name} is no voter after ${limitMs} ms`);
    load.checkWaits(fromMs, { isJoin: true });
    fleet.count("joins");
  }

  #crashLeader(): void {
    const fleet = this.#fleet;
    const leader = fleet.leader() as Host;
    const how = chance(this.#random, 0.5) ? "kill" : "power";
    fleet.world.note(how, leader.number);
    leader.crash(how);
    fleet.restartLater(leader, REST_MS);
    fleet.count("interruptedBackfills");
  }
}
