import { join } from "node:path";
import { below } from "../../../src/base/index.ts";
import type { ConsumerOptions } from "../../../src/clients/node/index.ts";
import type { Fault, Stage } from "../faults/stage.ts";
import type { Lab } from "../lab.ts";
import { Program } from "../program.ts";
import { appendNote } from "./notes.ts";

export interface WorkerSettings {
  readonly notesFile: string;
  readonly topic: string;
  readonly group: string;
  /** The topic for the outputs. */
  readonly outputs: string;
  /** The name of a second group, which handles batches, and of the topic for its outputs. */
  readonly batches: string;
  readonly options: ConsumerOptions & { readonly leaseMs: number };
}

interface Running {
  /** Each process has a new one. */
  readonly name: string;
  readonly program: Program;
}

const MAIN = join(import.meta.dirname, "worker.mjs");
/** More than `close` of a consumer may take. */
const STOP_PATIENCE_MS = 40_000;

/** One worker process on each guest host of the lab, and their faults. */
export class Workers implements AsyncDisposable {
  /** Workers that ended although the test did not stop them, or that did not stop. */
  readonly surprises: string[] = [];
  readonly #lab: Lab;
  readonly #settings: WorkerSettings;
  /** By the number of the host. */
  readonly #running = new Map<number, Running>();
  #starts = 0;
  #isClosed = false;

  constructor(lab: Lab, settings: WorkerSettings) {
    this.#lab = lab;
    this.#settings = settings;
    for (let at = lab.places.length; at < lab.wires.hosts.length; at++) this.#start(at);
  }

  get faults(): readonly Fault[] {
    const { leaseMs } = this.#settings.options;
    return [
      {
        kind: "worker-kill",
        track: "clients",
        title: "kill -9 of a worker, and restart",
        run: (stage) => this.#kill(stage),
      },
      {
        kind: "worker-pause",
        track: "clients",
        title: "SIGSTOP of a worker for less than a lease",
        run: (stage) => this.#pause(stage, leaseMs / 10, leaseMs / 2),
      },
      {
        kind: "worker-long-pause",
        track: "clients",
        title: "SIGSTOP of a worker for more than a lease",
        run: (stage) => this.#pause(stage, 1.5 * leaseMs, 3 * leaseMs),
      },
      {
        kind: "worker-partition",
        // Healing ends all cuts, so it takes turns with the partitions of the servers.
        track: "network",
        title: "one or two workers cannot reach the servers, or get no answers",
        missing: ({ wires }) => (wires.kind === "namespaces" ? undefined : "network namespaces"),
        run: (stage) => this.#partition(stage),
      },
    ];
  }

  /** Closes all workers as a deployment does. */
  async stop(): Promise<void> {
    const stopped = [...this.#running.values()].map(async ({ name, program }) => {
      const force = setTimeout(() => program.signal("SIGKILL"), STOP_PATIENCE_MS);
      program.signal("SIGTERM");
      const how = await program.ended;
      clearTimeout(force);
      // A process that has just started has no signal handlers yet.
      if (how === 0 || how === "SIGTERM") return;
      this.surprises.push(`${name} did not close (${how}): ${program.lastWords()}`);
    });
    this.#running.clear();
    await Promise.all(stopped);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#running.keys()].map((at) => this.#end(at)));
  }

  #start(at: number): void {
    if (this.#isClosed) return;
    const name = `worker-${this.#starts++}`;
    const address = this.#lab.addresses.join(",");
    const program = new Program({
      main: MAIN,
      args: [JSON.stringify({ worker: name, address, ...this.#settings })],
      under: this.#lab.wires.hosts[at]?.under ?? [],
      env: {},
      logFile: join(this.#lab.folder, `${name}.log`),
    });
    this.#running.set(at, { name, program });
    void program.ended.then((how) => {
      if (this.#running.get(at)?.program !== program) return;
      this.surprises.push(`${name} ended unexpectedly (${how}): ${program.lastWords()}`);
    });
  }

  async #end(at: number): Promise<void> {
    const running = this.#running.get(at);
    if (running === undefined) return;
    this.#running.delete(at);
    running.program.signal("SIGKILL");
    await running.program.ended;
    appendNote(this.#settings.notesFile, { kind: "killed", worker: running.name });
  }

  #pick(stage: Stage): readonly [at: number, running: Running] {
    const picked = [...this.#running][below(stage.random, this.#running.size)];
    if (picked === undefined) throw new Error("no worker runs");
    stage.target = `${stage.target} ${picked[1].name}`.trim();
    return picked;
  }

  async #kill(stage: Stage): Promise<boolean> {
    const [at] = this.#pick(stage);
    await this.#end(at);
    await stage.hold(0, 1_000);
    this.#start(at);
    return true;
  }

  async #pause(stage: Stage, msMin: number, msMax: number): Promise<boolean> {
    const [, { name, program }] = this.#pick(stage);
    program.signal("SIGSTOP");
    await stage.hold(msMin, msMax);
    appendNote(this.#settings.notesFile, { kind: "resumed", worker: name });
    program.signal("SIGCONT");
    return true;
  }

  async #partition(stage: Stage): Promise<boolean> {
    const { wires, core } = this.#lab;
    for (let left = 1 + below(stage.random, 2); left > 0; left--) {
      const [worker] = this.#pick(stage);
      const ways = ["both", "requests", "answers"][below(stage.random, 3)];
      for (const { at } of core) {
        if (ways !== "answers") wires.cut(worker, at);
        if (ways !== "requests") wires.cut(at, worker);
      }
    }
    const { leaseMs } = this.#settings.options;
    await stage.hold(leaseMs / 2, 4 * leaseMs);
    wires.heal();
    return true;
  }
}
