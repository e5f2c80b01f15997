/**
 * Builds and uploads packs and tail objects in a worker thread, which reads the log's files directly. If the thread
 * cannot build an object, `PackSource` builds it on the main thread instead (see `stores/threads.ts`). Both paths
 * produce identical bytes.
 */
import { assert, concatBytes, freeChunk, NOT_RETRYABLE, ProglogError } from "#base";
import type { Job } from "#base";
import { framesInSteps, readInFiles, ReplayedState } from "#storage/log";
import type { EntriesInFiles, Frames, PrefixMarker, SideState } from "#storage/log";
import * as limits from "../limits.ts";
import { md5Of } from "../stores/body.ts";
import type { ObjectBody, ObjectStore, StoreThreads } from "../stores/object-store.ts";
import { storeAt, type StoreInput, tryInThread } from "../stores/threads.ts";
import { checksumOf, EntryFacts, PackBuilder, storedFrames, tailObject } from "./pack.ts";
import type { BodyInFiles, NamedPack, Pack, PackOptions } from "./pack.ts";
import { keyOf, objectBytes } from "./row.ts";
import type { Row, RowFacts, RowName } from "./row.ts";

export interface BuildInput {
  readonly entries: EntriesInFiles;
  /** The job stops reading once the entries reach this size, so the object may hold fewer entries than requested. */
  readonly bytesMax: number;
  readonly name: RowName;
  readonly needsMd5: boolean;
}

export interface Built extends Pick<Pack, "unprovenChunks"> {
  readonly row: Row;
  readonly md5: Uint8Array | undefined;
  readonly inFiles: BodyInFiles;
}

interface BuiltTail extends Built {
  /** The encoded entries. No two elements share an underlying buffer. */
  readonly frames: Uint8Array[];
}

type How = Omit<Parameters<typeof readInFiles>[1], "stepBytes">;

type PackJob = Job<
  BuildInput &
    Pick<PackOptions, "sortedChunkBytes"> & {
      readonly start: PrefixMarker;
      readonly needsStateAfter: boolean;
    },
  Built & { readonly stateAfter: PrefixMarker | undefined }
>;

/**
 * Returns the worker thread job that builds a pack from the log's files. `newState` creates an empty producer table.
 */
export function packJob(newState: () => SideState): PackJob {
  return {
    name: "archive.pack",
    async run(input, signal) {
      const { start, name, needsMd5, sortedChunkBytes } = input;
      const builder = await PackBuilder.after(start, { needsMd5, sortedChunkBytes });
      const state = input.needsStateAfter ? new ReplayedState(start, newState()) : undefined;
      // The replayed state may keep references into the read buffer, so reuse the buffer only if there is no replay.
      const how = { signal, reusesMemory: state === undefined };
      const read = await readPlain(input, builder.entries, how, (frames) => {
        builder.add(frames);
        for (const entry of frames.entries) state?.apply(entry);
        if (isEncoded(frames)) freeChunk(frames.bytes);
      });
      const { named, unprovenChunks } = await builder.finish(0, () => []);
      const { row, body } = named(name);
      const rest = await allOf(body);
      const { side } = row.sectionBytes;
      const before = rest.subarray(0, side);
      const after = rest.subarray(side);
      const inFiles = { ...read, before, after, sortedChunks: builder.sortedChunks };
      return { row, md5: body.md5, inFiles, unprovenChunks, stateAfter: state?.marker() };
    },
  };
}

/**
 * Builds a tail object. The job also returns the frames, because a failed upload is retried with the same bytes, even
 * if the log has changed.
 */
export const tailJob: Job<BuildInput & Pick<RowFacts, "before" | "featureLevel">, BuiltTail> = {
  name: "archive.tail",
  async run(input, signal) {
    const { before, featureLevel, name, needsMd5 } = input;
    const facts = new EntryFacts(before);
    const frames: Uint8Array[] = [];
    const read = await readPlain(input, facts, { signal, reusesMemory: true }, (step) => {
      facts.add(step);
      frames.push(isEncoded(step) ? step.bytes : new Uint8Array(step.bytes));
    });
    const { row, body } = tailObject(facts, [], {
      before,
      requiredCommitIndex: 0,
      featureLevel,
    }).named(name);
    const after = await allOf(body);
    const whole = { sizeBytes: body.sizeBytes, chunks: () => [...frames, after] };
    const md5 = needsMd5 ? await md5Of(whole, signal) : undefined;
    const inFiles = { ...read, before: new Uint8Array(0), after, sortedChunks: [] };
    return { row, md5, inFiles, unprovenChunks: 0, frames };
  },
};

/** Whether `framesInSteps` encoded these frames into a new buffer. If false, they point into the read buffer. */
function isEncoded({ bytes, entries }: Frames): boolean {
  return bytes.buffer !== entries[0]?.payload.buffer;
}

/**
 * Reads entries from the log's files and passes their frames to `add`, which must update `facts`. Throws if it finds an
 * emptied entry or an erasure. Those need information that is not in the files, so `PackSource` then builds the object
 * on the event loop.
 */
async function readPlain(
  { entries, bytesMax }: BuildInput,
  facts: EntryFacts,
  how: How,
  add: (frames: Frames) => void,
): Promise<Pick<BodyInFiles, "entries" | "checksum">> {
  let checksum = 0;
  for await (const read of readInFiles(entries, { ...how, stepBytes: limits.jobStepBytes })) {
    for (const frames of framesInSteps(read)) {
      checksum = checksumOf(frames, checksum);
      add(frames);
    }
    if (facts.hasEmptied || facts.erasures.count > 0) {
      throw new ProglogError(
        "UNAVAILABLE",
        "the log entries being uploaded contain removed records or an erasure",
      );
    }
    if (facts.logBytes >= bytesMax) break;
  }
  return { entries: { ...entries, toIndex: facts.after.index - 1 }, checksum };
}

async function allOf(body: ObjectBody): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of body.chunks()) chunks.push(chunk);
  return concatBytes(chunks);
}

type PutInput = StoreInput & Omit<ObjectBody, "chunks"> & { key: string; inFiles: BodyInFiles };

/**
 * Uploads an object directly from the log's files. The upload continues even if some of its records were erased after
 * it was built. That is safe because the erasure's entry goes into a later pack. Once that pack is in the catalog, the
 * cleaner rewrites all affected packs, including this one (invariant 6 of `writer/session.ts`).
 */
export const putJob: Job<PutInput, boolean> = {
  name: "archive.put",
  async run({ store, key, sizeBytes, md5, inFiles }, signal) {
    // Reuse the read buffer only for S3, which sends each chunk before it requests the next. The directory store
    // gathers several chunks into one write, so reusing the buffer would overwrite chunks that are not written yet.
    const how = { signal, reusesMemory: store.kind === "s3" };
    const body = { sizeBytes, md5, chunks: () => chunksOf(inFiles, sizeBytes, how) };
    await storeAt(store).put(key, body, { signal });
    return true;
  },
};

async function* chunksOf(
  inFiles: BodyInFiles,
  sizeBytes: number,
  how: How,
): AsyncGenerator<Uint8Array> {
  yield inFiles.before;
  yield* storedFrames(framesOf(inFiles, sizeBytes, how), inFiles.sortedChunks);
  yield inFiles.after;
}

async function* framesOf(
  { before, entries, checksum, after }: BodyInFiles,
  sizeBytes: number,
  how: How,
): AsyncGenerator<Uint8Array> {
  const changed = (cause?: unknown): ProglogError => {
    const message = `log entries from index ${entries.fromIndex} onwards have changed on disk`;
    return new ProglogError("UNAVAILABLE", message, { details: NOT_RETRYABLE, cause });
  };
  let leftBytes = sizeBytes - before.length - after.length;
  let found = 0;
  try {
    for await (const read of readInFiles(entries, { ...how, stepBytes: limits.jobStepBytes })) {
      for (const frames of framesInSteps(read)) {
        leftBytes -= frames.bytes.length;
        if (leftBytes < 0) throw changed();
        found = checksumOf(frames, found);
        yield frames.bytes;
      }
    }
  } catch (error) {
    throw error instanceof ProglogError ? changed(error) : error;
  }
  if (leftBytes > 0 || found !== checksum) throw changed();
}

/**
 * Wraps an object that a worker thread has built as a `Pack`. `frames` supplies the encoded entries in case the main
 * thread has to read the object's body.
 */
export function packOf(
  { row, md5, inFiles, unprovenChunks }: Built,
  frames: ObjectBody["chunks"],
  earlier: Pick<Pack, "earlierErasures" | "forgottenIndex">,
): Pack {
  async function* chunks(): AsyncGenerator<Uint8Array> {
    yield inFiles.before;
    yield* storedFrames(frames(), inFiles.sortedChunks);
    yield inFiles.after;
  }
  const named = (name: RowName): NamedPack => {
    assert(name.epoch === row.epoch && name.serial === row.serial, "the object keeps its name");
    return { key: keyOf(row), row, body: { sizeBytes: objectBytes(row), md5, chunks }, inFiles };
  };
  return { ...earlier, erasures: [], facts: row, name: row, named, unprovenChunks };
}

/**
 * Wraps a tail object that a worker thread has built. Its frame buffers live long enough to survive minor garbage
 * collections, so `free` releases them explicitly instead of waiting for a major one.
 */
export function tailOf({ frames, ...built }: BuiltTail): Pack {
  const pack = packOf(built, () => frames, { earlierErasures: [], forgottenIndex: 0 });
  const free = (): void => {
    for (const bytes of frames.splice(0)) freeChunk(bytes);
  };
  return { ...pack, named: (name) => ({ ...pack.named(name), free }) };
}

/** Uploads a pack or tail object. If a worker thread built the object, the upload is first tried in a thread too. */
export function putObject(
  store: ObjectStore,
  pack: NamedPack,
  signal: AbortSignal | undefined,
): Promise<void> {
  const here = (): Promise<void> => store.put(pack.key, pack.body, { signal });
  if (store.threads === undefined) return here();
  return putInThread(store.threads, pack, signal).then((isStored) =>
    isStored ? undefined : here(),
  );
}

async function putInThread(
  threads: StoreThreads,
  pack: NamedPack,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  const { key, body, inFiles } = pack;
  if (inFiles === undefined) return (await pack.putInThread?.(signal)) ?? false;
  const { sizeBytes, md5 } = body;
  return (await tryInThread(threads, putJob, { key, sizeBytes, md5, inFiles }, signal)) ?? false;
}
