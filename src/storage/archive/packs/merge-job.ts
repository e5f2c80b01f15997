/** `mergePacks` in another thread. See `stores/threads.ts`. */
import type { Job } from "#base";
import { ReplayedState } from "#storage/log";
import type { PrefixMarker } from "#storage/log";
import { pauseAt, storeAt, type StoreInput, tryInThread } from "../stores/threads.ts";
import { type MergedPack, type MergeInput, mergePacks } from "./merge.ts";
import { packInMemory } from "./pack.ts";
import type { ReadAccess } from "./stored.ts";

interface Input {
  readonly inputs: readonly MergeInput[];
  readonly state: PrefixMarker;
  readonly bytesPerSecond: number;
}

interface Output extends Pick<MergedPack, "states"> {
  readonly pack: Omit<MergedPack["pack"], "named">;
  readonly sections: Uint8Array[];
}

export const mergeJob: Job<Input & StoreInput, Output | "too-large"> = {
  name: "archive.merge",
  async run({ store, inputs, state, bytesPerSecond }, signal) {
    const access = { store: storeAt(store), signal };
    const pause = pauseAt(store, bytesPerSecond, signal);
    const result = await mergePacks(access, inputs, new ReplayedState(state), pause);
    if (result === "too-large") return result;
    const { named, ...pack } = result.pack;
    const chunks: Uint8Array[] = [];
    for await (const chunk of named({ epoch: 0, serial: 0 }).body.chunks()) chunks.push(chunk);
    // The last chunk is the row, which gets its name later.
    return { pack, sections: chunks.slice(0, -1), states: result.states };
  },
};

/** Undefined without threads, with erasures, or if the job fails. The caller then merges on the event loop. */
export async function mergeInThread(
  { store: { threads }, signal }: ReadAccess,
  inputs: readonly MergeInput[],
  state: ReplayedState,
  bytesPerSecond: number,
): Promise<MergedPack | "too-large" | undefined> {
  if (threads === undefined || state.topics.erasures.count > 0) return undefined;
  const input = { inputs, state: state.marker(), bytesPerSecond };
  const result = await tryInThread(threads, mergeJob, input, signal);
  if (typeof result !== "object") return result;
  const { pack, sections, states } = result;
  return { pack: { ...pack, ...packInMemory(pack, sections) }, states };
}
