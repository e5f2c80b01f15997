import { below, chance, ProglogError, type Random } from "../../src/base/index.ts";
import type { Session, Violation } from "../checkers/index.ts";
import type { World } from "../world/index.ts";
import type { Cluster } from "./cluster.ts";
import { recordsIn } from "./drain.ts";
import type { Machine, ServedLog } from "./machine.ts";
import type { Play } from "./play.ts";
import { Recorder } from "./recorder.ts";

const CONSUMERS = 2;
const CONSUMER_PAUSE_MS = 400;
const READ_BYTES = 4_096;

export type Outcome<T> = { readonly value: T } | { readonly failed: ProglogError | "timeout" };

/** Clients with their own requests and checks, which run beside others. */
export interface Guests {
  /** The number of acknowledged records in topics. */
  readonly acknowledged: number;
  /** Compares all members with the responses, after the faults have ended. */
  judge(play: Play): Promise<readonly Violation[]>;
}

interface MutableSession extends Session {
  readonly offsets: number[];
}

/** Clients that append to any server and read from any server, and record every response. */
export class Clients<M extends Machine = Machine> {
  readonly recorder: Recorder = new Recorder();
  readonly sessions: MutableSession[] = [];
  /** A client abandons a request after this time without a response. */
  readonly timeoutMs: number = 2_000;
  /** Further clients of the same run. */
  guests: Guests | undefined;
  protected readonly world: World;
  protected readonly cluster: Cluster<M>;
  protected readonly random: Random;
  protected isStopped = false;
  /** The share of requests that go to the leader instead of a random server. */
  readonly #leaderChance: number;
  #values = 0;

  constructor(cluster: Cluster<M>, leaderChance: number) {
    this.world = cluster.world;
    this.cluster = cluster;
    this.random = cluster.world.random("clients");
    this.#leaderChance = leaderChance;
    this.repeat(60 * cluster.swarm.load, () => this.operate());
    for (let i = 1; i <= CONSUMERS; i++) this.#consume(this.#session(`c${i}`, 0));
  }

  stop(): void {
    this.isStopped = true;
  }

  /** After `stop`: appends one more record, and repeats it until it succeeds. */
  finish(done: () => void): void {
    this.append(Infinity, done);
  }

  repeat(perMinute: number, action: () => void): void {
    this.world.every(this.random, perMinute, () => {
      if (!this.isStopped) action();
    });
  }

  later(msMax: number, action: () => void): void {
    this.world.after(below(this.random, msMax), () => {
      if (!this.isStopped) action();
    });
  }

  protected operate(): void {
    const draw = below(this.random, 10);
    if (draw < 5) this.append(below(this.random, 4));
    else this.#read(draw < 8);
  }

  protected append(
    retries: number,
    done: () => void = () => undefined,
    value = `v${++this.#values}`,
  ): void {
    const invokedAt = this.recorder.moment();
    this.ask(
      (log) => log.append({ value: new TextEncoder().encode(value) }),
      (outcome) => {
        this.recorder.append(value, invokedAt, appendOutcome(outcome));
        if ("value" in outcome) {
          done();
        } else if (retries > 0) {
          const wait = retries === Infinity ? 100 : below(this.random, 500);
          this.world.after(wait, () => this.append(retries - 1, done, value));
        }
      },
    );
  }

  /** Sends a request to a server, and calls back once: with the response, or after a timeout. */
  ask<T>(
    request: (log: NonNullable<M["served"]>, machine: M) => Promise<T>,
    answered: (outcome: Outcome<T>, log: ServedLog | undefined) => void,
    leaderChance: number = this.#leaderChance,
  ): void {
    const { machines } = this.cluster;
    const leader = chance(this.random, leaderChance) ? this.cluster.leader() : undefined;
    const machine = leader ?? machines[below(this.random, machines.length)];
    if (machine !== undefined) this.askAt(machine, request, answered);
  }

  protected askAt<T>(
    machine: M,
    request: (log: NonNullable<M["served"]>, machine: M) => Promise<T>,
    answered: (outcome: Outcome<T>, log: ServedLog | undefined) => void,
    timeoutMs: number = this.timeoutMs,
  ): void {
    let isOpen = true;
    const answer = (outcome: Outcome<T>, log?: ServedLog): void => {
      if (!isOpen) return;
      isOpen = false;
      cancel();
      answered(outcome, log);
    };
    const cancel = this.world.after(timeoutMs, () => answer({ failed: "timeout" }));
    machine.run(() => {
      const log: M["served"] = machine.served;
      if (log === undefined) return;
      request(log, machine).then(
        (value) => answer({ value }, log),
        (error: unknown) => {
          if (!(error instanceof ProglogError)) throw error;
          answer({ failed: error }, log);
        },
      );
    }, true);
  }

  /** Reads the end of the log, or a record near it. A linearizable read waits for a barrier. */
  #read(isLinearizable: boolean): void {
    const { recorder } = this;
    const invokedAt = recorder.moment();
    const back = chance(this.random, 0.75) ? 0 : below(this.random, 8);
    const read = async (log: ServedLog): Promise<() => void> => {
      if (isLinearizable) await log.readBarrier();
      const next = log.highWatermark;
      if (back === 0) return () => recorder.tail(next, invokedAt, isLinearizable);
      const offset = Math.max(0, next + 1 - back);
      const [record] = offset < next ? recordsIn(await log.read(offset, READ_BYTES), offset) : [];
      if (offset < next && record === undefined) return () => undefined;
      return () => recorder.read(offset, record?.value, invokedAt, isLinearizable);
    };
    const leaderChance = isLinearizable ? this.#leaderChance / 2 : 0;
    this.ask(read, (outcome) => "value" in outcome && outcome.value(), leaderChance);
  }

  /** Reads the log at one server after the other, each time from the next offset on. */
  #consume(session: MutableSession): void {
    const { consumer, offsets } = session;
    this.later(CONSUMER_PAUSE_MS, () => {
      const invokedAt = this.recorder.moment();
      const from = (offsets.at(-1) ?? session.from - 1) + 1;
      this.ask(
        (log) => log.read(from, READ_BYTES),
        (outcome, log) => {
          if ("value" in outcome) {
            for (const { offset, value } of recordsIn(outcome.value, from)) {
              offsets.push(offset);
              this.recorder.read(offset, value, invokedAt, false);
            }
          }
          // The next record may have been deleted: the session then continues at the start of the
          // log.
          const isDeleted = "failed" in outcome && (log?.lowestOffset ?? 0) > from;
          this.#consume(isDeleted ? this.#session(consumer, log?.lowestOffset ?? 0) : session);
        },
        this.#leaderChance / 4,
      );
    });
  }

  #session(consumer: string, from: number): MutableSession {
    const session = { consumer, from, offsets: [] };
    this.sessions.push(session);
    return session;
  }
}

/**
 * A failed append may be in the log, unless its error says `notAppended`; so may one without a
 * response.
 */
export function appendOutcome(
  outcome: Outcome<{ readonly baseOffset: number }>,
): number | "fail" | "info" {
  if ("value" in outcome) return outcome.value.baseOffset;
  return outcome.failed !== "timeout" && outcome.failed.notAppended ? "fail" : "info";
}
