import { below, chance, type Random } from "../../src/base/index.ts";
import type { World } from "../world/index.ts";
import type { Cluster } from "./cluster.ts";
import type { Machine } from "./machine.ts";

/**
 * Injects the faults of a run at random moments, at the rates of its `Swarm`, and ends each of them
 * some time later.
 */
export class Nemesis {
  readonly #world: World;
  readonly #random: Random;
  readonly #cluster: Cluster;
  #isStopped = false;

  constructor(cluster: Cluster) {
    const { world, swarm } = cluster;
    this.#world = world;
    this.#random = world.random("faults");
    this.#cluster = cluster;
    const faults: readonly (readonly [perMinute: number, fault: () => void])[] = [
      [swarm.crashes, () => this.#crash()],
      [swarm.powerCuts, () => this.#powerCut()],
      [swarm.pauses, () => this.#pause()],
      [swarm.partitions, () => this.#partition()],
      [swarm.clogs, () => this.#clog()],
      [swarm.resets, () => this.#reset()],
      [swarm.transfers, () => cluster.transferLeadership(this.#random)],
      [swarm.membershipChanges, () => cluster.changeMembership(this.#random)],
      [swarm.damages, () => this.#damage()],
      [swarm.fullDisks, () => this.#fullDisk()],
      [swarm.writeBacks, () => this.#machine().writeBack()],
      [swarm.diskErrors, () => this.#machine().failDisk(this.#random)],
    ];
    for (const [perMinute, fault] of faults) {
      world.every(this.#random, perMinute, () => {
        if (!this.#isStopped) fault();
      });
    }
  }

  /** Ends all faults: stopped machines start, and the network works. */
  stop(): void {
    this.#isStopped = true;
    this.#cluster.network.healAll();
    for (const machine of this.#cluster.machines) this.#cluster.restart(machine);
  }

  #machine(): Machine {
    const { machines } = this.#cluster;
    return machines[below(this.#random, machines.length)] as Machine;
  }

  /** Mostly short, sometimes long. */
  #duration(): number {
    return 10 + below(this.#random, chance(this.#random, 0.7) ? 1_500 : 8_000);
  }

  #crash(): void {
    const machine = this.#machine();
    if (!machine.isUp) return;
    const how = chance(this.#random, 0.5) ? "kill" : "power";
    this.#world.note(how, machine.number);
    this.#cluster.crash(machine, how);
    this.#cluster.restartLater(machine, this.#duration());
  }

  /** A power failure of all machines, as in one rack. They restart at different times. */
  #powerCut(): void {
    this.#world.note("power cut of all");
    for (const machine of this.#cluster.machines) {
      if (machine.isUp) this.#cluster.crash(machine, "power");
      this.#cluster.restartLater(machine, below(this.#random, 2_000));
    }
  }

  #pause(): void {
    const { isUp, number, process } = this.#machine();
    if (!isUp) return;
    const ms = this.#duration();
    this.#world.note("pause", number, ms);
    process.pause(ms);
  }

  #partition(): void {
    const { network, machines } = this.#cluster;
    const numbers = machines.map(({ number }) => number);
    const side = numbers.filter(() => chance(this.#random, 0.5));
    const isOneWay = chance(this.#random, 0.3);
    const isPartial = chance(this.#random, 0.3);
    const mask = side.reduce((bits, number) => bits | (1 << (number % 31)), 0);
    this.#world.note("partition", mask, isOneWay ? 1 : 0, isPartial ? 1 : 0);
    for (const a of side) {
      for (const b of numbers) {
        if (side.includes(b) || (isPartial && chance(this.#random, 0.5))) continue;
        network.block(a, b);
        if (!isOneWay) network.block(b, a);
      }
    }
    this.#world.after(this.#duration(), () => {
      this.#world.note("heal");
      network.healAll();
    });
  }

  #clog(): void {
    const from = this.#machine();
    const to = this.#machine();
    this.#cluster.network.clog(from.number, to.number, this.#duration());
  }

  #reset(): void {
    const a = this.#machine();
    const b = this.#machine();
    if (a !== b) this.#cluster.network.reset(a.number, b.number);
  }

  #fullDisk(): void {
    const machine = this.#machine();
    const ms = this.#duration();
    this.#world.note("full disk", machine.number, ms);
    machine.limitDisk(4_096 * below(this.#random, 20));
    this.#world.after(ms, () => machine.limitDisk(Infinity));
  }

  #damage(): void {
    const machine = this.#machine();
    if (this.#cluster.damage(machine, this.#random)) {
      this.#cluster.restartLater(machine, this.#duration());
    }
  }
}
