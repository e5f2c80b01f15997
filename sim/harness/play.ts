import { ProglogError } from "../../src/base/index.ts";
import { violationOf } from "../outcome.ts";
import type { Holding, Violation } from "../checkers/index.ts";
import { Turn, type World } from "../world/index.ts";
import type { Cluster } from "./cluster.ts";
import { drain } from "./drain.ts";

const REPAIR_MS = 100;
const DRAIN_MS = 30_000;

/**
 * Advances the time of a cluster event by event until a rule is violated; the checkers observe each
 * event.
 */
export class Play<C extends Cluster = Cluster> {
  readonly cluster: C;
  readonly world: World;
  events = 0;
  readonly #turn: Turn;

  constructor(cluster: C, isStrict = false) {
    this.cluster = cluster;
    this.world = cluster.world;
    this.#turn = new Turn(isStrict);
  }

  get violations(): Violation[] {
    return this.cluster.violations;
  }

  async run(ms: number, isEnough: () => boolean = () => false): Promise<void> {
    const untilMs = this.world.nowMs + ms;
    const next = (): boolean => {
      if (isEnough() || this.violations.length > 0 || !this.world.step(untilMs)) return false;
      this.events += 1;
      return true;
    };
    await this.#turn.loop();
    await this.#turn.run(next, () => this.cluster.observe());
    await this.#turn.loop();
  }

  /** Runs until a condition holds; if it does not hold in time, liveness (I11) is violated. */
  async until(what: string, holds: () => boolean, msMax = 20_000): Promise<void> {
    await this.run(msMax, holds);
    if (this.violations.length > 0 || holds()) return;
    this.cluster.report(
      "I11",
      `not reached within ${msMax} ms: ${what}; ${this.cluster.describe()}`,
    );
  }

  /** The value of a promise while time passes; undefined if it rejects or takes too long. */
  async answer<T>(asked: Promise<T>, msMax = 20_000): Promise<T | undefined> {
    let answer: { readonly value: T | undefined } | undefined;
    asked.then(
      (value) => (answer = { value }),
      (error: unknown) => {
        answer = { value: undefined };
        if (!(error instanceof ProglogError)) this.violations.push(violationOf(error));
      },
    );
    await this.run(msMax, () => answer !== undefined);
    return answer?.value;
  }

  /** Reads all records of all members. */
  drain(): Promise<Holding[] | undefined> {
    const pause = (): Promise<void> =>
      new Promise((resolve) => void this.world.after(REPAIR_MS, resolve));
    return this.answer(drain(this.cluster.members(), pause), DRAIN_MS);
  }

  /** Reports a violation unless a condition holds. */
  expect(rule: string, holds: boolean, message: string): void {
    if (!holds) this.cluster.report(rule, message);
  }
}
