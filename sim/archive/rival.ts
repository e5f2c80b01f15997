import { planRestore, restoreLog, takeOverForStart } from "../../src/archive/index.ts";
import { below, chance, NO_MEMBERS, ProglogError } from "../../src/base/index.ts";
import type { Log } from "../../src/log/index.ts";
import { recoverAlone } from "../../src/replica/index.ts";
import { ReplicaMachine } from "../replica/machine.ts";
import { violationOf } from "../outcome.ts";
import { Archiver } from "./archiver.ts";
import { ancestorAt } from "./history.ts";
import type { Stage } from "./stage.ts";

const NUMBER = 100;
const RESTART_MS = 700;

/** A single server that starts from the archive while the cluster still runs; see `Mixture.rival`. */
export class Rival extends Archiver {
  /** Its disk has a whole log. */
  #isRestored = false;
  #starts = 0;

  constructor(stage: Stage) {
    const { world, mixture, report } = stage;
    const site = {
      ...{ world, report, swarm: mixture.swarm, syncMs: () => 1 },
      exited: () => this.restart(),
      startFailed: (_: unknown, error: unknown) => {
        const { code } = ProglogError.from(error);
        // The store does not answer, the cluster has claimed meanwhile, or the target is not there.
        if (["UNAVAILABLE", "LOCKED", "INVALID_ARGUMENT", "CONFIGURATION"].includes(code))
          this.restart();
        else stage.violations.push(violationOf(error));
      },
    };
    super(stage, new ReplicaMachine(site, NUMBER, NO_MEMBERS, () => undefined));
    this.machine.companion = this;
  }

  /** Kills it. Like a container, a successor can lose its disk then. */
  restart(): void {
    const { machine, stage, random } = this;
    if (!machine.isUp) return;
    machine.crash("kill");
    if (stage.mixture.rival === "successor" && chance(random, 0.5)) this.#isRestored = false;
    if (!this.#isRestored) machine.replaceDisk(NUMBER);
    stage.world.after(RESTART_MS, () => machine.start());
  }

  override async opened(log: Log): Promise<void> {
    const { machine, stage } = this;
    const { life, clock } = machine.process;
    if (!this.#isRestored) {
      await (stage.mixture.rival === "successor" ? this.#takeOver(log) : this.#copy(log));
    }
    stage.history.watch(log);
    if (!this.#isRestored)
      await recoverAlone(log, { replicaId: NUMBER, name: machine.name }, clock.now());
    if (life !== machine.process.life) return;
    this.#isRestored = true;
    this.startWriter(log);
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
    this.clusterId = `successor-${++this.#starts}`;
    const view = await takeOverForStart({ ...ports, owner: this.clusterId, giveUpAfterMs: 1_000 });
    if (view !== undefined) {
      const plan = await planRestore({ ...ports, target: { kind: "end" } });
      await restoreLog({ ...ports, plan, log });
      stage.count("takeOvers");
    }
    if (counted && ancestorAt(stage.history.lastOf(log), counted.entry.index) !== counted) {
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
