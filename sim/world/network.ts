import { chance, type Random } from "../../src/base/index.ts";
import { exponential, type World } from "./world.ts";

/** The properties of a network, selected once per run. Times are in milliseconds. */
export interface NetworkOptions {
  /** The minimum delay of a message. */
  readonly delayMsMin: number;
  /** The mean of the additional delay: exponential, so that some messages are very late. */
  readonly delayMsMean: number;
  readonly lossChance: number;
  readonly duplicateChance: number;
  /** Messages keep their order on each link, as on one connection. */
  readonly ordered: boolean;
}

interface Link {
  isBlocked: boolean;
  /** No message arrives before this time. */
  cloggedUntilMs: number;
  /** The arrival of the last ordered message. */
  lastArrivalMs: number;
  /** Increases with each reset; messages of earlier connections are lost. */
  connection: number;
}

/** The links between machines, one for each direction, with their current faults. */
export abstract class Links {
  options: NetworkOptions;
  /** Added to the delay of every message, in each direction. */
  addedDelayMs = 0;
  protected readonly world: World;
  protected readonly random: Random;
  readonly #links: Map<number, Link> = new Map();

  constructor(world: World, options: NetworkOptions) {
    this.world = world;
    this.random = world.random("network");
    this.options = options;
  }

  /** Breaks the connections between two machines; everything on them is lost. */
  abstract reset(a: number, b: number): void;

  /** Blocks one direction only. */
  block(from: number, to: number): void {
    this.link(from, to).isBlocked = true;
  }

  isBlocked(from: number, to: number): boolean {
    return this.link(from, to).isBlocked;
  }

  /** Delays everything that is sent from now on. */
  clog(from: number, to: number, ms: number): void {
    this.link(from, to).cloggedUntilMs = this.world.nowMs + ms;
  }

  healAll(): void {
    for (const link of this.#links.values()) {
      link.isBlocked = false;
      link.cloggedUntilMs = 0;
    }
  }

  /** The delay of a message that is sent now. */
  protected delayMs({ cloggedUntilMs }: Link): number {
    const { delayMsMin, delayMsMean } = this.options;
    const waitMs = Math.max(0, cloggedUntilMs - this.world.nowMs);
    return waitMs + this.addedDelayMs + delayMsMin + exponential(this.random, delayMsMean);
  }

  protected link(from: number, to: number): Link {
    const key = from * 4_096 + to;
    let link = this.#links.get(key);
    if (link === undefined) {
      link = { isBlocked: false, cloggedUntilMs: 0, lastArrivalMs: 0, connection: 0 };
      this.#links.set(key, link);
    }
    return link;
  }
}

/** Messages between machines: late, lost, duplicated, reordered, blocked or delayed. */
export class Network<M> extends Links {
  readonly #deliver: (from: number, to: number, message: M) => void;
  /** Informs a machine that its connection to another one broke. */
  readonly #disconnect: (machine: number, other: number) => void;

  constructor(
    world: World,
    options: NetworkOptions,
    deliver: (from: number, to: number, message: M) => void,
    disconnect: (machine: number, other: number) => void = () => undefined,
  ) {
    super(world, options);
    this.#deliver = deliver;
    this.#disconnect = disconnect;
  }

  /** With `once`, the message may be lost but is never duplicated. */
  send(from: number, to: number, message: M, once = false): void {
    const link = this.link(from, to);
    const { lossChance, duplicateChance } = this.options;
    if (link.isBlocked || chance(this.random, lossChance)) return;
    this.#carry(link, from, to, message);
    if (!once && chance(this.random, duplicateChance)) this.#carry(link, from, to, message);
  }

  override reset(a: number, b: number): void {
    this.link(a, b).connection += 1;
    this.link(b, a).connection += 1;
    this.#disconnect(a, b);
    this.#disconnect(b, a);
  }

  #carry(link: Link, from: number, to: number, message: M): void {
    const { nowMs } = this.world;
    let at = nowMs + this.delayMs(link);
    if (this.options.ordered) at = Math.max(at, link.lastArrivalMs);
    link.lastArrivalMs = at;
    const { connection } = link;
    this.world.after(at - nowMs, () => {
      if (link.connection === connection && !link.isBlocked) this.#deliver(from, to, message);
    });
  }
}
