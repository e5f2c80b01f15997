import { below } from "#base";
import type { Random } from "#base";
import { Awareness } from "./lifeguard.ts";
import { MemberList } from "./member.ts";
import type { Address, Versions } from "./message.ts";
import { type GossipOptions, VERSIONS } from "./options.ts";
import type { Codec } from "./options.ts";
import { ReadyBuilder } from "./ready.ts";
import { Schedule, type Task } from "./schedule.ts";
import type { Profile } from "./timing-profile.ts";

/** Shared by the parts of the core: identity, time, randomness and output. */
export class GossipContext {
  readonly name: string;
  readonly address: Address;
  readonly versions: Versions = VERSIONS;
  readonly profile: Profile;
  readonly codec: Codec;
  readonly compileExpression: GossipOptions["compileExpression"];
  readonly random: Random;
  readonly schedule: Schedule = new Schedule();
  readonly outbox: ReadyBuilder = new ReadyBuilder();
  readonly members: MemberList;
  readonly awareness: Awareness;
  readonly #tickMs: number;

  constructor(options: GossipOptions) {
    this.name = options.name;
    this.address = options.address;
    this.profile = options.profile;
    this.codec = options.codec;
    this.compileExpression = options.compileExpression;
    this.random = options.random;
    this.members = new MemberList(options.random);
    this.awareness = new Awareness(options.profile.awarenessMax);
    this.#tickMs = options.tickMs;
  }

  get now(): number {
    return this.schedule.now;
  }

  /** Runs a task once, after `ms` rounded up to whole ticks. */
  after(ms: number, run: () => void): Task {
    return this.schedule.after(this.ticks(ms), run);
  }

  /** Runs a task at an interval. The first run is at a random time, so that members do not run in lockstep. */
  repeat(intervalMs: () => number, run: () => void, isIdle?: () => boolean): void {
    const interval = (): number => this.ticks(intervalMs());
    this.schedule.every(1 + below(this.random, interval()), interval, run, isIdle);
  }

  ticks(ms: number): number {
    return Math.max(1, Math.ceil(ms / this.#tickMs));
  }

  ms(ticks: number): number {
    return ticks * this.#tickMs;
  }
}
