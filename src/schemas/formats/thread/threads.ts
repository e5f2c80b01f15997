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

export interface Requester {
  /** The authenticated subject. */
  readonly client?: string | undefined;
  /** The topic of the records. */
  readonly topic?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

/** The name under which a requester waits for a thread. */
export function partyOf({ client, topic = "" }: Requester): string {
  return client ? `client ${client}` : `topic ${topic}`;
}

/** A deadline is counted in ticks, so that a pause of the whole process does not refuse valid input. */
const TICK_MS = 100;

/** The threads of a server. They start at first use, and clients are served round robin. */
export class Threads implements AsyncDisposable {
  readonly #slots = new Semaphore(limits.threadsMax, { perSubjectMax: 1 });
  /** Clients without names cannot be told apart, so their topics are served round robin, and leave a thread free. */
  readonly #unnamedSlots = new Semaphore(limits.threadsMax - 1, { perSubjectMax: 1 });
  readonly #all = new Set<Thread>();
  readonly #observer: Observer;
  #isClosed = false;

  constructor(observer: Observer) {
    this.#observer = observer;
  }

  use<T>(requester: Requester, work: (thread: Thread) => Promise<T>): Promise<T> {
    const { client = "", signal } = requester;
    const run = async (): Promise<T> => {
      throwIfAborted(signal);
      return this.#idleThread(await threadProgram()).use(work);
    };
    const [queue, party] = [client === "" ? this.#unnamedSlots : this.#slots, partyOf(requester)];
    if (!queue.mayWait(party, limits.waitingJobsMax)) {
      const message = "too many schemas and records are waiting to be checked; retry later";
      return Promise.reject(reported(this.#observer, limitError("schema_checks", message), client));
    }
    return queue.run(client === "" ? () => this.#slots.run(run) : run, party);
  }

  #idleThread(program: string): Thread {
    if (this.#isClosed) throw stopped();
    for (const thread of this.#all) if (thread.isIdle) return thread;
    const thread: Thread = new Thread(program, () => this.#all.delete(thread));
    this.#all.add(thread);
    return thread;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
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
  /** The time of the jobs of this use. */
  spentMs = 0;
  /** See `Jobs`. */
  readonly progress: Int32Array = new Int32Array(new SharedArrayBuffer(4));
  readonly #worker: Worker;
  readonly #ready: Promise<unknown>;
  readonly #keys = new WeakMap<Schema, number>();
  #loadedBytes = 0;
  #idleTimer: NodeJS.Timeout | undefined;
  #caller: { resolve(result: unknown): void; reject(error: Error): void } | undefined;
  #failure: ProglogError | undefined;

  constructor(program: string, onExit: () => void) {
    const resourceLimits = { maxOldGenerationSizeMb: limits.threadHeapMiBMax };
    // The options of the process, such as loaders and preloaded modules, are not for this thread.
    const options = { eval: true, execArgv: [], env: {}, resourceLimits };
    this.#worker = new Worker(program, { workerData: this.progress, ...options })
      .on("message", ({ result, problem }: { result: unknown; problem?: Problem }) => {
        if (problem === undefined) this.#caller?.resolve(result);
        else this.#caller?.reject(invalid(problemText(problem)));
      })
      .on("error", (error: NodeJS.ErrnoException) => {
        const isFull = error.code === "ERR_WORKER_OUT_OF_MEMORY";
        const reason = `checking it needs more than ${limits.threadHeapMiBMax} MiB`;
        void this.end(isFull ? invalid(reason) : stopped(error));
      })
      .on("exit", () => void this.end().then(onExit));
    this.#ready = this.#answer().then(() => this.#worker.unref());
  }

  get isIdle(): boolean {
    return this.#idleTimer !== undefined && this.#failure === undefined;
  }

  async use<T>(work: (thread: Thread) => Promise<T>): Promise<T> {
    clearTimeout(this.#idleTimer);
    this.#idleTimer = undefined;
    this.spentMs = 0;
    try {
      await this.#ready;
      return await work(this);
    } finally {
      if (this.#failure || this.#loadedBytes > limits.threadSchemaBytesMax) void this.end();
      else this.#idleTimer = setTimeout(() => void this.end(), limits.threadIdleMs).unref();
    }
  }

  async keyOf(schema: Schema): Promise<number> {
    let key = this.#keys.get(schema);
    if (key === undefined) {
      const bytesMin = limits.threadSchemaBytesMax / limits.threadSchemasMax;
      this.#loadedBytes += Math.max(checkedBytes(schema), bytesMin);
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
    clearTimeout(this.#idleTimer);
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
