/**
 * Runs `mergePacks` in a worker thread. The merged pack stays in that thread until it has been uploaded. See
 * `stores/threads.ts`.
 */
import { assert, hasCode, JobSession, NOT_RETRYABLE, ProglogError } from "#base";
import type { Job } from "#base";
import { ReplayedState } from "#storage/log";
import type { PrefixMarker } from "#storage/log";
import type { StoreThreads } from "../stores/object-store.ts";
import { pauseAt, storeAt, type StoreInput, tryInThread } from "../stores/threads.ts";
import { type MergedPack, type MergeInput, mergePacks } from "./merge.ts";
import type { NamedPack, Pack } from "./pack.ts";
import { keyOf, objectBytes, type Row, type RowName } from "./row.ts";
import type { SpoolOptions } from "./spool.ts";
import type { ReadAccess } from "./stored.ts";

interface Input extends SpoolOptions {
  readonly inputs: readonly MergeInput[];
  readonly state: PrefixMarker;
  readonly bytesPerSecond: number;
}

interface Output extends Pick<MergedPack, "states"> {
  readonly pack: Omit<MergedPack["pack"], "named" | "release">;
}

interface Kept {
  readonly pack: Pack;
  /** The main thread may read the pack's body several times. This holds the iterator of each read, keyed by `pass`. */
  readonly readers: Map<number, AsyncIterator<Uint8Array>>;
}

const mergeJob: Job<Input & StoreInput, Output | "too-large"> = {
  name: "archive.merge",
  async run({ store, inputs, state, bytesPerSecond, spoolDirectories }, signal, session) {
    assert(session !== undefined, "a merge has a session");
    const access = { store: storeAt(store), signal, spoolDirectories };
    const pause = pauseAt(store, bytesPerSecond, signal);
    const result = await mergePacks(access, inputs, new ReplayedState(state), pause);
    if (result === "too-large") return result;
    const { named: _, release, ...pack } = result.pack;
    session.kept = { pack: result.pack, readers: new Map() } satisfies Kept;
    session.onEnd(() => void release?.());
    // Return a copy. Returned buffers are transferred to the main thread and become unusable here, but the pack in
    // `session.kept` still needs them.
    return structuredClone({ pack, states: result.states });
  },
};

const putMergedJob: Job<StoreInput & { name: RowName }, boolean> = {
  name: "archive.put-merged",
  async run({ store, name }, signal, session) {
    const { key, body } = keptIn(session).pack.named(name);
    await storeAt(store).put(key, body, { signal });
    return true;
  },
};

/**
 * Returns the next chunk of the merged pack to the main thread, for when the worker thread cannot upload it. The body
 * may be read several times, and `pass` identifies which of those reads to continue.
 */
const readMergedJob: Job<{ name: RowName; pass: number }, Uint8Array | undefined> = {
  name: "archive.read-merged",
  async run({ name, pass }, _, session) {
    const { pack, readers } = keptIn(session);
    async function* copies(): AsyncGenerator<Uint8Array> {
      for await (const chunk of pack.named(name).body.chunks()) yield new Uint8Array(chunk);
    }
    const reader = readers.get(pass) ?? copies();
    readers.set(pass, reader);
    const next = await reader.next();
    return next.done === true ? undefined : next.value;
  },
};

export const mergeJobs: readonly Job<never, unknown>[] = [mergeJob, putMergedJob, readMergedJob];

function keptIn(session: JobSession | undefined): Kept {
  // This is not an assertion, because a failed upload can still request a chunk after the merge session has ended.
  if (session?.kept === undefined) {
    throw new ProglogError(
      "UNAVAILABLE",
      "the job merging these archive objects has already ended",
    );
  }
  return session.kept as Kept;
}

/**
 * Runs `mergePacks` in a worker thread. Returns undefined if threads are unavailable, if `state` contains erasures, or
 * if the job fails. The caller then merges on the event loop.
 */
export async function mergeInThread(
  { store: { threads }, signal, spoolDirectories }: ReadAccess & SpoolOptions,
  inputs: readonly MergeInput[],
  state: ReplayedState,
  bytesPerSecond: number,
): Promise<MergedPack | "too-large" | undefined> {
  if (threads === undefined || state.topics.erasures.count > 0) return undefined;
  const input = { inputs, state: state.marker(), bytesPerSecond, spoolDirectories };
  const merge = new MergeSession(threads);
  let result: Output | "too-large" | undefined;
  try {
    result = await tryInThread(merge, mergeJob, input, signal);
  } finally {
    if (typeof result !== "object") merge.end();
  }
  if (typeof result !== "object") return result;
  const { pack, states } = result;
  const named = ({ epoch, serial }: RowName) => merge.packWith({ ...pack.facts, epoch, serial });
  const release = (): Promise<void> => {
    merge.end();
    return Promise.resolve();
  };
  return { pack: { ...pack, named, release }, states };
}

/** Runs all jobs of one merge in the same thread. */
class MergeSession implements StoreThreads {
  readonly jobs: StoreThreads["jobs"];
  readonly address: StoreThreads["address"];
  readonly #session = new JobSession();
  #hasEnded = false;
  #passCount = 0;

  constructor(threads: StoreThreads) {
    const session = this.#session;
    this.jobs = {
      run: (job, input, options) => threads.jobs.run(job, input, { ...options, session }),
    };
    this.address = () => threads.address();
  }

  packWith(row: Row): NamedPack {
    return {
      key: keyOf(row),
      row,
      body: { sizeBytes: objectBytes(row), chunks: () => this.#chunks(row) },
      putInThread: (signal) => tryInThread(this, putMergedJob, { name: row }, signal),
    };
  }

  end(): void {
    this.#hasEnded = true;
    this.#session.end();
  }

  async *#chunks(row: Row): AsyncGenerator<Uint8Array> {
    const input = { name: row, pass: this.#passCount++ };
    while (!this.#hasEnded) {
      const chunk = await this.jobs.run(readMergedJob, input).catch((cause: unknown) => {
        if (!hasCode(cause, "UNAVAILABLE")) throw cause;
        const message = `${keyOf(row)} must be merged again: ${cause.message}`;
        throw new ProglogError("UNAVAILABLE", message, { details: NOT_RETRYABLE, cause });
      });
      if (chunk === undefined) return;
      yield chunk;
    }
  }
}
