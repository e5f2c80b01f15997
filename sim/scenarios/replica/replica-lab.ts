import { DEFAULT_TARGET } from "../../../src/base/index.ts";
import type { Replica } from "../../../src/cluster/replica/index.ts";
import { Play } from "../../harness/index.ts";
import { ReplicaCluster } from "../../replica/cluster.ts";
import { segmentNames } from "../../replica/disk-log.ts";
import { DIRECTORY, type ReplicaMachine } from "../../replica/machine.ts";
import { QUIET, type Swarm, World } from "../../world/index.ts";

/** Whole replicas in a scenario: the only faults are those of the script. */
export class ReplicaLab extends Play<ReplicaCluster> {
  constructor(replicas: number, swarm: Partial<Swarm> = {}) {
    super(new ReplicaCluster(new World(1), replicas, { ...QUIET, ...swarm }));
  }

  replica({ name, replica }: ReplicaMachine): Replica {
    if (replica === undefined) throw new Error(`${name} is not running`);
    return replica;
  }

  async leader(): Promise<ReplicaMachine> {
    await this.until("a replica leads", () => this.cluster.leader() !== undefined);
    const leader = this.cluster.leader();
    if (leader === undefined) throw new Error(this.violations[0]?.message ?? "no replica leads");
    return leader;
  }

  /** The first machine that does not lead. */
  async follower(): Promise<ReplicaMachine> {
    const leader = await this.leader();
    return this.cluster.machines.find((machine) => machine !== leader) as ReplicaMachine;
  }

  /** Appends records one after the other at the current leader; returns their offsets. */
  async append(count: number): Promise<number[]> {
    const offsets: number[] = [];
    for (let i = 0; i < count && this.violations.length === 0; i++) {
      const { replica } = await this.leader();
      if (replica === undefined) continue;
      const value = new TextEncoder().encode(`value ${i} of ${count}`);
      const appended = await this.answer(replica.appends.append({ value }));
      if (appended !== undefined) offsets.push(appended.baseOffset);
    }
    return offsets;
  }

  /** Flips a bit of a value in the active segment. */
  damageRecord({ disk }: ReplicaMachine, value: string): void {
    const path = `${DIRECTORY}/${segmentNames(disk, DIRECTORY, "volatile").at(-1)}`;
    const at = Buffer.from(disk.medium.bytes(path)).indexOf(value);
    if (at < 0) throw new Error(`${path} lacks "${value}"`);
    disk.medium.flipBit(path, 8 * at);
  }

  async deleteBefore(offset: number): Promise<void> {
    this.cluster.logStart.ordered(offset);
    await this.answer(
      this.replica(await this.leader()).retention.removeBefore(DEFAULT_TARGET, offset),
    );
  }

  /** Waits until another machine leads and all members agree. */
  async successorOf(old: ReplicaMachine): Promise<ReplicaMachine> {
    await this.until("another replica leads", () => {
      const leader = this.cluster.leader();
      return leader !== old && leader?.replica?.isLeading === true;
    });
    return this.leader();
  }

  async untilAgreed(): Promise<void> {
    await this.until("all members agree", () => this.cluster.hasConverged());
  }
}
