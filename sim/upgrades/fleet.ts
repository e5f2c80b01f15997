import type { ReleaseOptions } from "../../src/agent/cluster/releases.ts";
import {
  BASE_LEVEL,
  chance,
  FEATURE_LEVEL_MAX,
  getU32,
  membersOf,
  ProglogError,
  type Random,
  TOPICS_LEVEL,
} from "../../src/base/index.ts";
import type { Replica } from "../../src/cluster/replica/index.ts";
import { type Entry, ENTRY_TYPE, type Log } from "../../src/storage/log/index.ts";
import { Fleet } from "../cluster/fleet.ts";
import type { Host, Services } from "../cluster/host.ts";
import { type OpenFinalize, RiseChecker } from "./checker.ts";

/** A leader appends these without deciding a proposal. */
const RAFT_TYPES: readonly number[] = [ENTRY_TYPE.noop, ENTRY_TYPE.configuration];

/** Whole servers that run different releases. Each life of a server runs the release that was installed at its start. */
export class MixedFleet extends Fleet {
  readonly rises: RiseChecker = new RiseChecker(this);
  /** Called once for each new learner. */
  onLearner: ((host: Host) => void) | undefined;
  readonly #installed: Map<Host, ReleaseOptions> = new Map();
  readonly #keptDown: Set<Host> = new Set();
  readonly #lives: WeakSet<Services> = new WeakSet();
  /** By replica id: the highest level of the release with which the server last started. */
  readonly #startedWith: Map<number, number> = new Map();
  readonly #learnerIds: Set<number> = new Set();

  /** Takes effect at the server's next start. */
  install(host: Host, release: ReleaseOptions): void {
    this.world.note("install", host.number, supportedLevelOf(release), allowedLevelOf(release));
    this.#installed.set(host, release);
  }

  /** Stops a server, and keeps it down for a while. */
  takeDown(host: Host, ms: number): void {
    if (this.#keptDown.has(host)) return;
    this.#keptDown.add(host);
    this.world.note("take down", host.number, ms);
    if (host.isUp) this.crash(host, chance(this.random, 0.7) ? "kill" : "power");
    this.world.after(ms, () => {
      this.#keptDown.delete(host);
      this.restart(host);
    });
  }

  override restart(host: Host): void {
    if (host.isUp || this.#keptDown.has(host)) return;
    host.release = this.#installed.get(host) ?? {};
    super.restart(host);
  }

  /** The loss of a disk before the bootstrap can prevent it, and the subject `cluster` covers that. */
  override changeMembership(random: Random): void {
    if (this.oneCluster.isMade) super.changeMembership(random);
  }

  /** Also upgrades all servers, and removes their `feature-level-max`. */
  override endFaults(): void {
    super.endFaults();
    this.#installed.clear();
    for (const host of this.machines) {
      if (allowedLevelOf(host.release) < FEATURE_LEVEL_MAX) this.takeDown(host, 0);
    }
  }

  override hasConverged(): boolean {
    const isUpgraded = ({ release }: Host): boolean =>
      allowedLevelOf(release) === FEATURE_LEVEL_MAX;
    return this.machines.every(isUpgraded) && super.hasConverged();
  }

  override look(host: Host): void {
    const { services, log, release } = host;
    if ((log?.control.featureLevel ?? 0) > supportedLevelOf(release)) {
      this.#lockOut(host);
      return;
    }
    super.look(host);
    if (services === undefined || log === undefined) return;
    if (!this.#lives.has(services)) this.#started(host, services, log);
    const { replica } = services.cluster;
    this.rises.ran(host.replicaId, allowedLevelOf(release));
    if (replica.isLeading) this.#noteLearners(replica);
  }

  /** An older release exits if its log, or an entry from the leader, has a higher level. The operator then upgrades it. */
  #lockOut(host: Host): void {
    this.count("lockOuts");
    this.install(host, {});
    this.exited(host, new ProglogError("UNSUPPORTED_FORMAT", "the log has a higher feature level"));
  }

  #started(host: Host, services: Services, log: Log): void {
    const { replica } = services.cluster;
    const level = supportedLevelOf(host.release);
    const previousLevel = this.#startedWith.get(host.replicaId) ?? level;
    this.#startedWith.set(host.replicaId, level);
    if (level !== previousLevel && host.clusterId !== "") {
      this.count(level < previousLevel ? "rollbacks" : "upgrades");
    }
    if (isOldest(host.release)) keepOldLevel(replica);
    this.#lives.add(services);
    this.#watchEntries(host, replica, log, this.#watchFinalizes(replica));
  }

  #watchFinalizes({ levels }: Replica): ReadonlySet<OpenFinalize> {
    const open = new Set<OpenFinalize>();
    const finalize = levels.finalize.bind(levels);
    levels.finalize = async (options) => {
      const { isDryRun, levelMax = Infinity } = options;
      const request = { atMs: this.world.nowMs, levelMax };
      if (!isDryRun) open.add(request);
      return finalize(options).finally(() => open.delete(request));
    };
    return open;
  }

  /** A rise counts when the leader appends it, because even an uncommitted entry locks an older release out. */
  #watchEntries(host: Host, replica: Replica, log: Log, open: ReadonlySet<OpenFinalize>): void {
    let firstTerm: number | undefined;
    const check = ({ index, type, term, payload }: Entry): void => {
      if (index === 1) firstTerm = term;
      const { featureLevel, configuration } = log.control;
      if (type === ENTRY_TYPE.featureLevel) {
        this.rises.ran(host.replicaId, allowedLevelOf(host.release));
        this.rises.rose({
          leader: host,
          isFirstLeader: term === firstTerm,
          previousLevel: featureLevel,
          level: getU32(payload, 0),
          members: membersOf(configuration),
          finalizes: [...open],
        });
      } else if (
        featureLevel < BASE_LEVEL &&
        !isOldest(host.release) &&
        !RAFT_TYPES.includes(type)
      ) {
        this.report("N4", `${host.name} appends an entry of type ${type} at level ${featureLevel}`);
      }
    };
    const append = log.append.bind(log);
    log.append = (entry) => {
      const { role, term } = replica.status;
      if (role === "leader" && entry.term === term) check(entry);
      append(entry);
    };
  }

  #noteLearners({ status }: Replica): void {
    for (const { replicaId } of status.configuration.learners) {
      const host = this.machines.find((each) => each.replicaId === replicaId);
      if (host === undefined || this.#learnerIds.has(replicaId)) continue;
      this.#learnerIds.add(replicaId);
      this.count("learners");
      this.world.after(0, () => this.onLearner?.(host));
    }
  }
}

/** A leader of 0.9.0 raises the level only on first use, and the clients of this subject use only topics. */
function keepOldLevel({ levels }: Replica): void {
  const get = (): number | undefined => (levels.current < TOPICS_LEVEL ? TOPICS_LEVEL : undefined);
  Object.defineProperty(levels, "due" satisfies keyof Replica["levels"], { get });
}

function isOldest(release: ReleaseOptions): boolean {
  return supportedLevelOf(release) === BASE_LEVEL;
}

export function isOlder(release: ReleaseOptions): boolean {
  return supportedLevelOf(release) < FEATURE_LEVEL_MAX;
}

function supportedLevelOf({ supportedLevel = FEATURE_LEVEL_MAX }: ReleaseOptions): number {
  return supportedLevel;
}

function allowedLevelOf(release: ReleaseOptions): number {
  return Math.min(supportedLevelOf(release), release.heldLevel ?? Infinity);
}
