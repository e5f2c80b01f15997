import { Worker } from "node:worker_threads";
import {
  invalid,
  limitError,
  printable,
  ProglogError,
  reported,
  Semaphore,
  throwIfAborted,
} from "#base";
import type { Observer } from "#base";
import { reasonAt } from "../format.ts";
import type { Schema } from "../format.ts";
import * as limits from "../limits.ts";
import type { Jobs, Problem } from "./jobs.ts";
import { threadProgram } from "./program.ts";

export interface Turn {
  /** The authenticated subject. */
  readonly client?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** A deadline is counted in ticks, so that a pause of the whole process does not refuse valid input. */
const TICK_MS = 100;

/** The threads of a server. They start at first use, and clients take turns. */
export class Threads implements AsyncDisposable {
  readonly #turns = new Semaphore(limits.threadsMax, { perSubjectMax: 1 });
  readonly #all = new Set<Thread>();
  /** With the timers that end them. */
  readonly #idle: { thread: Thread; timer: NodeJS.Timeout }[] = [];
  readonly #observer: Observer;
  #isClosed = false;

  constructor(observer: Observer) {
    this.#observer = observer;
  }

  async use<T>({ client = "", signal }: Turn, work: (thread: Thread) => Promise<T>): Promise<T> {
    if (!this.#turns.mayWait(client, limits.waitingJobsMax)) {
      const message = "too many schemas and records are waiting to be checked; retry later";
      throw reported(this.#observer, limitError("schema_checks", message), client);
    }
    return this.#turns.run(async () => {
      throwIfAborted(signal);
      const thread = this.#take(await threadProgram());
      try {
        await thread.prepare();
        return await work(thread);
      } finally {
        if (!thread.hasEnded) {
          const timer = setTimeout(() => void thread.end(), limits.threadIdleMs).unref();
          this.#idle.push({ thread, timer });
        }
      }
    }, client);
  }

  #take(program: string): Thread {
    if (this.#isClosed) throw stopped();
    for (let idle = this.#idle.pop(); idle !== undefined; idle = this.#idle.pop()) {
      clearTimeout(idle.timer);
      if (!idle.thread.hasEnded) return idle.thread;
    }
    const thread: Thread = new Thread(program, () => this.#all.delete(thread));
    this.#all.add(thread);
    return thread;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    for (const { timer } of this.#idle) clearTimeout(timer);
    await Promise.all([...this.#all].map((thread) => thread.end()));
  }
}

function stopped(cause?: unknown): ProglogError {
  return new ProglogError("UNAVAILABLE", "the thread that checks schemas has stopped; retry", {
    cause,
  });
}

/** Runs one job at a time. It ends if a job needs too much time or memory. */
export class Thread {
  /** The time of all its jobs. */
  spentMs = 0;
  /** See `Jobs`. */
  readonly progress: Int32Array = new Int32Array(new SharedArrayBuffer(4));
  readonly #worker: Worker;
  readonly #ready: Promise<unknown>;
  #keys = new WeakMap<Schema, number>();
  #loadedBytes = 0;
  #caller: { resolve(result: unknown): void; reject(error: Error): void } | undefined;
  #failure: ProglogError | undefined;

  constructor(program: string, onExit: () => void) {
    const resourceLimits = { maxOldGenerationSizeMb: limits.threadHeapMiBMax };
    // The options of the process, such as loaders and preloaded modules, are not for this thread.
    const options = {
      eval: true,
      execArgv: [],
      env: {},
      workerData: this.progress,
      resourceLimits,
    };
    this.#worker = new Worker(program, options)
      .on("message", ({ result, problem }: { result: unknown; problem?: Problem }) => {
        if (problem === undefined) this.#caller?.resolve(result);
        else this.#caller?.reject(invalid(problemText(problem)));
      })
      .on("error", (error: NodeJS.ErrnoException) => {
        const isFull = error.code === "ERR_WORKER_OUT_OF_MEMORY";
        void this.end(
          isFull
            ? invalid(`checking it needs more than ${limits.threadHeapMiBMax} MiB`)
            : stopped(error),
        );
      })
      .on("exit", () => void this.end().then(onExit));
    this.#ready = this.#answer().then(() => this.#worker.unref());
  }

  get hasEnded(): boolean {
    return this.#failure !== undefined;
  }

  /** Begins a turn. The keys of earlier turns become invalid. */
  async prepare(): Promise<void> {
    await this.#ready;
    if (this.#loadedBytes <= limits.threadSchemaBytesMax) return;
    this.#keys = new WeakMap();
    this.#loadedBytes = 0;
    await this.run("unloadAll");
  }

  async keyOf(schema: Schema): Promise<number> {
    let key = this.#keys.get(schema);
    if (key === undefined) {
      this.#loadedBytes += Math.max(
        checkedBytes(schema),
        limits.threadSchemaBytesMax / limits.threadSchemasMax,
      );
      key = await this.run("load", schema);
      this.#keys.set(schema, key);
    }
    return key;
  }

  /** Rejects with `INVALID_ARGUMENT` after the deadline too, because a retry would take as long. */
  async run<Name extends keyof Jobs>(
    name: Name,
    ...given: Parameters<Jobs[Name]>
  ): Promise<ReturnType<Jobs[Name]>> {
    if (this.#failure !== undefined) throw this.#failure;
    this.#worker.postMessage([name, given]);
    const beganAtMs = performance.now();
    let ticks = 0;
    const timer = setInterval(() => {
      if (++ticks * TICK_MS < limits.deadlineMs) return;
      void this.end(invalid(`checking it takes more than ${limits.deadlineMs} ms`));
    }, TICK_MS);
    try {
      return (await this.#answer()) as ReturnType<Jobs[Name]>;
    } finally {
      clearInterval(timer);
      this.spentMs += Math.min(performance.now() - beganAtMs, (ticks + 1) * TICK_MS);
    }
  }

  #answer(): Promise<unknown> {
    return new Promise((resolve, reject) => (this.#caller = { resolve, reject }));
  }

  async end(failure: ProglogError = stopped()): Promise<void> {
    this.#failure ??= failure;
    this.#caller?.reject(this.#failure);
    await this.#worker.terminate();
  }
}

export function problemText({ field, reason }: Problem): string {
  return printable(reasonAt(field === "" ? [] : [field], reason));
}

/** The size of a schema with its references. Throws beyond the limits. */
export function checkedBytes(root: Schema): number {
  const seen = new Set<Schema>();
  let bytes = 0;
  const visit = (schema: Schema, depth: number): void => {
    if (seen.has(schema)) return;
    seen.add(schema);
    bytes += Buffer.byteLength(schema.text);
    if (schema.type !== root.type) throw invalid(`a reference is ${schema.type}, not ${root.type}`);
    if (bytes > limits.schemaBytesMax || depth > limits.schemaDepthMax) {
      throw invalid(
        `a schema with its references may have ${limits.schemaBytesMax} bytes and ${limits.schemaDepthMax} levels`,
      );
    }
    for (const reference of schema.references) visit(reference.schema, depth + 1);
  };
  visit(root, 0);
  return bytes;
}
