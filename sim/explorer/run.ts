import assert from "node:assert/strict";
import { below, chance, ProglogError, type Random, seededRandom } from "../../src/base/index.ts";
import type { CrashOptions } from "../disk/index.ts";
import { collectRejections } from "../harness/index.ts";
import { checkErasedBytes, checkHealth, checkRepaired, checkVerify } from "./checks.ts";
import { checkDirectory } from "./directory-checks.ts";
import type { Driver, Operation } from "./driver.ts";
import { type Breakpoint, type CallError, describeCall } from "./machine/call-gate.ts";
import type { Trace } from "./machine/machine.ts";
import { checkContent } from "./reads.ts";
import type { Phase, Schedule } from "./schedule.ts";
import { type Snapshot, snapshotOf } from "./snapshot.ts";
import { describeError } from "./violation.ts";

const POWER_CUTS: readonly CrashOptions[] = [
  { keep: "none" },
  { keep: "none", directories: "all" },
  { keep: "all", directories: "none" },
  { keep: "random" },
];

/** The share of schedules that complete all background work. That costs more than the rest of a schedule. */
const FINISHING_SHARE = 0.15;

export interface RunResult {
  /** The first violation, as `stage: rule: message`. */
  readonly violation: string | undefined;
  /** Whether the second operation made a call while the first was held. */
  readonly hasOverlapped: boolean;
}

/** Runs one schedule. Calls must not overlap, because an unhandled rejection is attributed to the running one. */
export async function runSchedule(schedule: Schedule, trace?: Trace): Promise<RunResult> {
  const snapshot = await snapshotOf(schedule.state);
  const driver = await snapshot.open();
  driver.machine.trace = trace;
  return new Run(schedule, snapshot, driver).result();
}

class Run {
  readonly #schedule: Schedule;
  readonly #snapshot: Snapshot;
  readonly #random: Random;
  #driver: Driver;
  #stage = "overlap";
  #violation: string | undefined;
  #hasOverlapped = false;

  constructor(schedule: Schedule, snapshot: Snapshot, driver: Driver) {
    this.#schedule = schedule;
    this.#snapshot = snapshot;
    this.#random = seededRandom(schedule.seed);
    this.#driver = driver;
  }

  async result(): Promise<RunResult> {
    const restore = collectRejections((error) => this.#report("background", error));
    try {
      await this.#overlap();
      if (this.#violation === undefined) await this.#aftermath();
    } catch (error) {
      this.#report(this.#stage, error);
    } finally {
      this.#driver.machine.gate.freeze();
      restore();
    }
    return { violation: this.#violation, hasOverlapped: this.#hasOverlapped };
  }

  async #overlap(): Promise<void> {
    const { first, second, call, phase, outcome, secondCall } = this.#schedule;
    const { machine } = this.#driver;
    const held = machine.gate.breakAt(call, phase);
    const running = [this.#start(first)];
    await machine.untilIdle();
    assert.ok(held.call !== undefined, `${first} makes fewer than ${call} calls`);
    this.#note(`${first} is held ${phase} ${describeCall(held.call)}`);

    const { count } = machine.gate;
    const secondPhase: Phase = chance(this.#random, 0.5) ? "before" : "after";
    const heldToo = secondCall > 0 ? machine.gate.breakAt(secondCall, secondPhase) : undefined;
    running.push(this.#start(second));
    await machine.untilIdle();
    this.#hasOverlapped = machine.gate.count > count;

    if (outcome === "crash" && heldToo === undefined) return;
    if (chance(this.#random, 0.5)) machine.gate.jitter = seededRandom(this.#random.u32());
    await this.#release(held, outcome === "EIO" || outcome === "ENOSPC" ? outcome : undefined);
    if (outcome === "crash") return;
    if (heldToo !== undefined) await this.#release(heldToo, undefined);
    await machine.complete(Promise.all(running));
    machine.gate.jitter = undefined;
    checkHealth(this.#driver);
    checkDirectory(this.#driver);
  }

  async #release({ call, released }: Breakpoint, error: CallError | undefined): Promise<void> {
    const { machine } = this.#driver;
    if (call !== undefined) this.#note(`${describeCall(call)} ends with ${error ?? "success"}`);
    if (error !== undefined) machine.failedCall = call;
    released.resolve(error);
    await machine.untilIdle();
  }

  async #start(name: string): Promise<void> {
    const { machine } = this.#driver;
    const operation = this.#snapshot.operations.get(name) as Operation;
    this.#note(`${name} begins`);
    machine.runningCount++;
    try {
      await operation.run(this.#driver);
      this.#note(`${name} returns`);
    } catch (error) {
      if (this.#mayReject(operation, error)) this.#note(`${name} rejects: ${String(error)}`);
      else this.#report(name, error);
    }
    machine.runningCount--;
  }

  #mayReject({ mayReject = [] }: Operation, error: unknown): boolean {
    const { machine, damage } = this.#driver;
    if (!(error instanceof ProglogError)) {
      return (error as NodeJS.ErrnoException).code === this.#schedule.outcome;
    }
    if (machine.failedCall !== undefined || mayReject.includes(error.code)) return true;
    if (error.code === "DATA_LOSS") return damage !== undefined;
    return (
      machine.lifecycle !== "open" && ["CLOSED", "CANCELLED", "UNAVAILABLE"].includes(error.code)
    );
  }

  async #aftermath(): Promise<void> {
    const { machine, log } = this.#driver;
    const finishes = chance(this.#random, FINISHING_SHARE);
    const hasCrashed = this.#schedule.outcome === "crash";
    if (!hasCrashed && machine.lifecycle === "open" && log.failure === undefined) {
      await this.#during("afterwards", () => this.#check());
    } else {
      await this.#restart(true);
      if (!finishes) return;
    }
    const driver = this.#driver;
    if (finishes) await this.#during("cleanup", () => this.#finishWork());
    // An append would hide the faults of an empty active segment, so some logs stay idle.
    if (chance(this.#random, 0.6)) await this.#during("further use", () => driver.continueUse());
    if (chance(this.#random, 0.25)) await this.#during("close", () => driver.close());
    checkHealth(driver);
    // After a failed fsync, a process that starts without a reboot sees pages that will never be durable.
    const hasLostPages = /^(sync|durable)/.test(machine.failedCall?.kind ?? "");
    await this.#restart(driver.machine === machine || !hasLostPages);
  }

  async #check(): Promise<void> {
    const driver = this.#driver;
    await checkContent(driver);
    if (driver.log.retention.reclaimStatus.pendingErasures === 0) checkErasedBytes(driver);
  }

  async #finishWork(): Promise<void> {
    const driver = this.#driver;
    await driver.finishWork();
    if (driver.damage !== undefined && driver.damage.isPermanent !== true) {
      driver.damage = { values: [] };
    }
    await checkContent(driver);
    checkErasedBytes(driver);
    await checkRepaired(driver);
  }

  async #restart(mayCutPower: boolean): Promise<void> {
    const former = this.#driver;
    const cutsPower = chance(this.#random, 0.6) && mayCutPower && former.modelsPowerCuts;
    const powerCut = cutsPower ? POWER_CUTS[below(this.#random, POWER_CUTS.length)] : undefined;
    this.#note(cutsPower ? `power cut ${JSON.stringify(powerCut)}` : "kill");
    const machine = former.machine.successor(powerCut, this.#random.u32());
    this.#stage = "restart";
    this.#driver = await machine.complete(former.reopen(machine, cutsPower ? "power-cut" : "kill"));
    // Recovery warns of the incomplete writes that it drops.
    machine.alarms.length = 0;
    await this.#during("after a restart", async () => {
      await this.#check();
      await checkVerify(this.#driver);
    });
    checkHealth(this.#driver);
  }

  #during(stage: string, work: () => Promise<void>): Promise<void> {
    this.#stage = stage;
    this.#note(stage);
    return this.#driver.machine.complete(work());
  }

  #report(stage: string, error: unknown): void {
    this.#violation ??= `${stage}: ${describeError(error)}`;
    this.#note(`violation: ${(error as Error).stack}`);
  }

  #note(line: string): void {
    this.#driver.machine.trace?.(`# ${line}`);
  }
}
