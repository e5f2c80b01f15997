/**
 * Runs `mergePacks` or `rewritePack` in a worker thread. The new pack stays in that thread until it has been uploaded.
 * See `stores/threads.ts`.
 */
import { assert, hasCode, JobSession, NOT_RETRYABLE, ProglogError } from "#base";
import type { Job } from "#base";
import { ReplayedState } from "#storage/log";
import type { PrefixMarker } from "#storage/log";
import type { StoreThreads } from "../stores/object-store.ts";
import { isForThread, pauseAt, storeAt, type StoreInput, tryInThread } from "../stores/threads.ts";
import { rewritePack } from "./cleanup.ts";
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

/** A pack without its body, which stays in the worker thread. */
type PackFields = Omit<MergedPack["pack"], "named" | "release">;

interface Output extends Pick<MergedPack, "states"> {
  readonly pack: PackFields;
}

interface Kept {
  readonly pack: Pack;
  /** The main thread may read the pack's body several times. This holds the iterator of each read, keyed by `pass`. */
  readonly readers: Map<number, AsyncIterator<Uint8Array>>;
}

const mergeJob: Job<Input & StoreInput, Output | "too-large"> = {
  name: "archive.merge",
  async run({ store, inputs, state, bytesPerSecond, spoolDirectories }, signal, session) {
    const access = { store: storeAt(store), signal, spoolDirectories };
    const pause = pauseAt(store, bytesPerSecond, signal);
    const result = await mergePacks(access, inputs, new ReplayedState(state), pause);
    if (result === "too-large") return result;
    return { pack: keep(session, result.pack), states: structuredClone(result.states) };
  },
};

const rewriteJob: Job<
  StoreInput & SpoolOptions & { row: Row; bytesPerSecond: number },
  PackFields
> = {
  name: "archive.rewrite",
  async run({ store, row, bytesPerSecond, spoolDirectories }, signal, session) {
    const access = { store: storeAt(store), signal, spoolDirectories };
    const pause = pauseAt(store, bytesPerSecond, signal);
    const pack = await rewritePack(access, row, { erasures: [], isForced: true, pause });
    assert(pack !== undefined, "a forced rewrite has a result");
    return keep(session, pack);
  },
};

function keep(session: JobSession | undefined, pack: MergedPack["pack"]): PackFields {
  assert(session !== undefined, "a job that builds a pack has a session");
  const { named: _, release, ...fields } = pack;
  session.kept = { pack, readers: new Map() } satisfies Kept;
  session.onEnd(() => void release?.());
  // Return a copy. Returned buffers are transferred to the main thread and become unusable here, but the pack in
  // `session.kept` still needs them.
  return structuredClone(fields);
}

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

export const mergeJobs: readonly Job<never, unknown>[] = [
  mergeJob,
  rewriteJob,
  putMergedJob,
  readMergedJob,
];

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
 * Runs `mergePacks` in a worker thread. Returns undefined if threads are unavailable, if an erasure can concern the
 * inputs, or if the job fails. The caller then merges on the event loop.
 */
export async function mergeInThread(
  { store: { threads }, signal, spoolDirectories }: ReadAccess & SpoolOptions,
  inputs: readonly MergeInput[],
  state: ReplayedState,
  bytesPerSecond: number,
): Promise<MergedPack | "too-large" | undefined> {
  const firstIndex = inputs[0]?.row.before.index ?? 0;
  const hasErasures = state.topics.erasures.all.some(({ index }) => index > firstIndex);
  if (threads === undefined || hasErasures) return undefined;
  const input = { inputs, state: state.marker(), bytesPerSecond, spoolDirectories };
  const merge = new MergeSession(threads);
  let result: Output | "too-large" | undefined;
  try {
    result = await tryInThread(merge, mergeJob, input, signal);
  } finally {
    if (typeof result !== "object") merge.end();
  }
  if (typeof result !== "object") return result;
  return { pack: merge.packOf(result.pack), states: result.states };
}

/**
 * Rewrites a pack with the same entries in a worker thread, which sorts larger chunks than the event loop. Returns
 * undefined if the job fails, or if no thread is used for this pack.
 */
export async function rewriteInThread(
  { store: { threads }, signal, spoolDirectories }: ReadAccess & SpoolOptions,
  row: Row,
  bytesPerSecond: number,
): Promise<MergedPack["pack"] | undefined> {
  if (!isForThread(threads, objectBytes(row))) return undefined;
  const rewrite = new MergeSession(threads);
  let fields: PackFields | undefined;
  try {
    fields = await tryInThread(
      rewrite,
      rewriteJob,
      { row, bytesPerSecond, spoolDirectories },
      signal,
    );
  } finally {
    if (fields === undefined) rewrite.end();
  }
  return fields && rewrite.packOf(fields);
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

  packOf(fields: PackFields): MergedPack["pack"] {
    const named = ({ epoch, serial }: RowName) => this.#named({ ...fields.facts, epoch, serial });
    const release = (): Promise<void> => {
      this.end();
      return Promise.resolve();
    };
    return { ...fields, named, release };
  }

  #named(row: Row): NamedPack {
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
