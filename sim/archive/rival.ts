import { LossGuard } from "../../src/agent/archive/loss.ts";
import {
  planRestore,
  readArchive,
  restoreLog,
  takeOverForStart,
} from "../../src/storage/archive/index.ts";
import { below, chance, NO_MEMBERS, ProglogError, silentObserver } from "../../src/base/index.ts";
import type { Log } from "../../src/storage/log/index.ts";
import { recoverAlone, type Replica } from "../../src/cluster/replica/index.ts";
import { ReplicaMachine } from "../replica/machine.ts";
import { violationOf } from "../outcome.ts";
import { Archiver } from "./archiver.ts";
import { ancestorAt } from "./history.ts";
import type { Stage } from "./stage.ts";

const RESTART_MS = 700;
/** After a loss of the archive. */
const LOST_RESTART_MS = 3_000;

/** A single server that starts from the archive while the cluster still runs; see `Mixture.rival`. */
export class Rival extends Archiver {
  /** Whether its ports are open. */
  isServing = false;
  /** The files beside the log on its disk. */
  readonly #files = new Map<string, Uint8Array>();
  #guard: LossGuard | undefined;
  /** Whether it has ended with this disk because it lost the archive. */
  #hasSeenLoss = false;
  /** Whether it has warned at this start that it cannot read the archive. */
  #hasWarned = false;
  /** Its disk has a whole log. */
  #isRestored = false;
  #starts = 0;

  constructor(stage: Stage, number: number) {
    const { world, mixture, report } = stage;
    const site = {
      ...{ world, report, swarm: mixture.swarm, syncMs: () => 1 },
      addedSyncMs: () => 0,
      count: () => undefined,
      look: () => undefined,
      haveFaultsEnded: true,
      exited: () => this.restart(),
      startFailed: (_: unknown, error: unknown) => {
        const { code } = ProglogError.from(error);
        // The store does not answer, the cluster has claimed meanwhile, or the target is not there.
        if (["UNAVAILABLE", "LOCKED", "INVALID_ARGUMENT", "CONFIGURATION"].includes(code)) {
          this.restart();
        } else {
          stage.violations.push(violationOf(error));
        }
      },
    };
    super(stage, new ReplicaMachine(site, number, NO_MEMBERS, () => undefined));
    this.machine.companion = this;
  }

  /** Kills it. Like a container, a successor can lose its disk then. */
  restart(): void {
    const { machine, stage, random } = this;
    if (!machine.isUp) return;
    if (stage.mixture.rival !== "copy" && chance(random, 0.5)) this.#isRestored = false;
    this.#end(RESTART_MS);
  }

  #end(restartMs: number): void {
    const { machine, stage } = this;
    machine.crash("kill");
    this.isServing = false;
    if (!this.#isRestored) {
      machine.replaceDisk(machine.number);
      this.#files.clear();
      this.#hasSeenLoss = false;
    }
    stage.world.after(restartMs, () => machine.start());
  }

  /** Whether it is a successor, and another cluster owns the archive. */
  async isReplaced(): Promise<boolean> {
    const owner = (await readArchive(this.stage.archive.intactCopy()))?.head.owner;
    return this.#guard !== undefined && owner !== undefined && owner !== this.clusterId;
  }

  override async opened(log: Log): Promise<void> {
    const { machine, stage } = this;
    const { life, clock } = machine.process;
    if (!this.#isRestored) {
      await (stage.mixture.rival === "copy" ? this.#copy(log) : this.#takeOver(log));
    }
    stage.history.watch(log);
    if (!this.#isRestored) {
      await recoverAlone(log, { replicaId: machine.number, name: machine.name }, clock.now());
    }
    if (life !== machine.process.life) return;
    this.#isRestored = true;
    if (stage.mixture.rival !== "copy") this.#guard = this.#newGuard();
    this.startWriter(log, this.#guard?.onLost);
  }

  override started(replica: Replica): void {
    const { life } = this.machine.process;
    void this.#admit().then(
      () => {
        if (life !== this.machine.process.life) return;
        this.isServing = true;
        super.started(replica);
      },
      (error: unknown) => {
        if (!(error instanceof ProglogError)) throw error;
        this.#endAfterLoss(life);
      },
    );
  }

  async #admit(): Promise<void> {
    const { writer, machine } = this;
    if (this.#guard === undefined || writer === undefined) return;
    const isReplaced = await this.isReplaced();
    await this.#guard.admit(writer);
    if (isReplaced && (this.#hasSeenLoss || !this.#hasWarned)) {
      this.stage.report("A10", `${machine.name} starts although it has lost its archive`);
    }
  }

  #newGuard(): LossGuard {
    const { life, clock } = this.machine.process;
    this.#hasWarned = false;
    return new LossGuard({
      directory: {
        path: "/data",
        readSmallFile: (name) => Promise.resolve(this.#files.get(name)),
        replaceSmallFile: (name, bytes) => Promise.resolve(void this.#files.set(name, bytes)),
      },
      location: this.stage.archive.bucket.direct.location,
      clock,
      observer: { ...silentObserver, log: () => void (this.#hasWarned = true) },
      onFailure: () => this.#endAfterLoss(life),
    });
  }

  #endAfterLoss(life: number): void {
    const { process } = this.machine;
    if (life !== process.life) return;
    this.#hasSeenLoss = true;
    this.stage.count("endsAfterLoss");
    process.clock.after(0, () => this.#end(LOST_RESTART_MS));
  }

  get #ports() {
    const { process } = this.machine;
    const store = this.stage.archive.bucket.clientOf(process);
    return { store, clock: process.clock, random: this.random };
  }

  async #takeOver(log: Log): Promise<void> {
    const { stage } = this;
    const ports = this.#ports;
    const { counted } = stage.archive;
    this.clusterId = `successor-${this.machine.number}-${++this.#starts}`;
    const view = await takeOverForStart({ ...ports, owner: this.clusterId, giveUpAfterMs: 1_000 });
    if (view !== undefined) {
      const plan = await planRestore({ ...ports, target: { kind: "end" } });
      await restoreLog({ ...ports, plan, log });
      stage.count("takeOvers");
    }
    if (
      counted &&
      ancestorAt(stage.history.lastOf(log, counted), counted.entry.index) !== counted
    ) {
      const message = `a server starts with ${log.lastIndex} entries, and ${counted.entry.index} were archived`;
      stage.report("A2", message);
    }
  }

  async #copy(log: Log): Promise<void> {
    const ports = this.#ports;
    const index = (this.stage.archive.counted?.entry.index ?? 0) - below(this.random, 3);
    const plan = await planRestore({ ...ports, target: { kind: "index", index } });
    await restoreLog({ ...ports, plan, log });
  }
}
