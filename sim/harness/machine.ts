import { below, type ProglogError, type Random } from "../../src/base/index.ts";
import type { ReplicaStatus } from "../../src/cluster/replica/index.ts";
import type { LogFacts, Report, StateFacts } from "../checkers/index.ts";
import { Process, type Swarm, type World } from "../world/index.ts";

/** The log as the clients of one server see it. */
export interface ServedLog {
  readonly lowestOffset: number;
  readonly highWatermark: number;
  append(record: { readonly value: Uint8Array }): Promise<{ readonly baseOffset: number }>;
  read(offset: number, maxBytes: number): Promise<readonly Uint8Array[]>;
  readBarrier(): Promise<void>;
}

/** What a machine needs from its cluster. */
export interface Site {
  readonly world: World;
  readonly swarm: Swarm;
  readonly report: Report;
  readonly haveFaultsEnded: boolean;
  /** Adds one to a total of the run. */
  count(event: string): void;
  /** The duration of the next fsync. */
  syncMs(): number;
  /** Added to every fsync and every durable write. */
  addedSyncMs(): number;
  /** Reports the machine's state to the checkers now, instead of after the event. */
  look(machine: Machine): void;
  /** The process stopped by itself; the machine restarts it. */
  exited(machine: Machine, error?: ProglogError): void;
  /** A start failed. */
  startFailed(machine: Machine, error: unknown): void;
}

/** One machine: a disk, and a process that starts on it again after each crash. */
export abstract class Machine {
  readonly number: number;
  readonly name: string;
  replicaId: number;
  readonly process: Process;
  /** The disk was damaged or replaced in this run, which may happen to a minority only. */
  wasDamaged = false;
  /** The replica restarted from its disk without a restart of the process. */
  coreRestarted = false;
  /** The replica is about to cut committed entries behind damage that no other one can repair. */
  givesUp = false;
  /** A graceful shutdown has begun in this life. */
  isStopping = false;
  readonly random: Random;
  protected readonly site: Site;

  constructor(site: Site, number: number, name = `r${number}`) {
    this.site = site;
    this.number = number;
    this.name = name;
    this.replicaId = number;
    this.random = site.world.random(`machine ${number}`);
    this.process = new Process(site.world, this.random, below(this.random, 200) - 100);
  }

  get world(): World {
    return this.site.world;
  }

  get isUp(): boolean {
    return this.process.isUp;
  }

  /** Undefined while no replica runs, as is `served`. */
  abstract get status(): ReplicaStatus | undefined;
  abstract get served(): ServedLog | undefined;
  /** The log is complete, and everything committed is applied. */
  abstract get isWhole(): boolean;

  start(): void {
    const life = this.process.begin();
    this.isStopping = false;
    this.open().catch((error: unknown) => {
      if (life === this.process.life) this.site.startFailed(this, error);
    });
  }

  /**
   * Ends the process: after `kill` the disk has all writes, after `power` the synced ones and parts
   * of the rest.
   */
  abstract crash(how: "kill" | "power"): void;

  /** The graceful shutdown after SIGTERM. The caller then ends the process. */
  shutDown(): Promise<void> {
    return Promise.resolve();
  }

  /** Runs an external input: a message, or a request of a client. */
  run(action: () => void, isClient = false): void {
    if (this.isUp) this.process.run(this.process.life, action, isClient);
  }

  /**
   * Damages the disk of a machine that is down; returns a description, or undefined if the disk is
   * empty.
   */
  abstract damage(random: Random): string | undefined;
  /** One of the next writes or fsyncs fails. */
  abstract failDisk(random: Random): void;
  abstract limitDisk(freeBytes: number): void;
  /** The kernel writes dirty pages to the disk. */
  abstract writeBack(): void;

  /** Its vote in this term; 0 if votes are observed only in messages. */
  get vote(): number {
    return 0;
  }

  /** The state that the consensus checkers receive. */
  stateFacts(status: ReplicaStatus): StateFacts {
    return stateOf(status, this.vote);
  }

  logFacts({ lastIndex, commitIndex }: ReplicaStatus): LogFacts {
    return logUpTo(Math.max(lastIndex, commitIndex));
  }

  /** The part of its log that survives a power failure, as far as the checkers can see it. */
  get durableLog(): LogFacts {
    return logUpTo(Infinity);
  }

  /** Begins a life of the process. */
  protected abstract open(): Promise<void>;
}

export function stateOf(
  {
    role,
    term,
    commitIndex,
    configuration,
  }: Omit<ReplicaStatus, "leader" | "lastIndex" | "damaged">,
  vote: number,
): StateFacts {
  const { voters, votersOutgoing } = configuration;
  const sets = [voters, votersOutgoing].map((set) => set.map(({ replicaId }) => replicaId));
  return {
    role: role === "preCandidate" ? "pre-candidate" : role,
    term,
    vote,
    commit: commitIndex,
    voters: sets.filter((set) => set.length > 0),
  };
}

/** A log of which only the length is known. */
export function logUpTo(lastIndex: number): LogFacts {
  return { firstIndex: Infinity, lastIndex, durableIndex: lastIndex, termAt: unknownTerm };
}

function unknownTerm(): undefined {
  return undefined;
}
