import { assert, ProglogError } from "../../base/index.ts";
import { ReplayedState } from "../../log/index.ts";
import type { Frames, PrefixMarker } from "../../log/index.ts";
import { isIncomplete } from "../catalog/head.ts";
import { objectBytes } from "../packs/row.ts";
import { readObject } from "../packs/stored.ts";
import { describe, whyIncomplete } from "./plan.ts";
import type { ArchiveDescription } from "./plan.ts";
import { Reading, sizeOf } from "./reading.ts";
import type { Progress, ReadOptions } from "./reading.ts";
import { checkState } from "./same-state.ts";

export interface VerifyOptions extends ReadOptions {
  readonly onProgress?: ((progress: Progress) => void) | undefined;
}

/**
 * Reads every byte that a restore can use, up to the present end, and replays the entries. Throws
 * `DATA_LOSS` at the first object that is damaged or missing, and at the end `UNAVAILABLE` if the last
 * backup or the first upload has not ended.
 */
export async function verifyArchive(options: VerifyOptions): Promise<ArchiveDescription> {
  const { store, onProgress } = options;
  const reading = await Reading.open(options);
  const totalBytes = sizeOf(reading.chain.links);
  const end = reading.chain.links.at(-1)?.lastIndex ?? 0;
  let state: ReplayedState | undefined;
  let next = 1;
  let doneBytes = 0;
  const nextObject = async (): Promise<void> => {
    const row = reading.chain.from(next)?.row;
    assert(row !== undefined, "an archive that is read again is not shorter");
    let readBytes = doneBytes;
    const side = (marker: PrefixMarker): void => {
      const index = state?.cursor.index ?? 0;
      if (index < marker.firstIndex) state = new ReplayedState(marker);
      else if (state !== undefined && index === marker.firstIndex)
        checkState(store, row, marker, state);
    };
    const frames = ({ entries, bytes }: Frames): void => {
      assert(state !== undefined, "an archive begins with a pack");
      for (const entry of entries) if (entry.index === state.cursor.index) state.apply(entry);
      readBytes += bytes.length;
      const index = state.cursor.index - 1;
      onProgress?.({ doneBytes: Math.min(readBytes, totalBytes), totalBytes, index });
    };
    await readObject(store, row, { side, frames }, options);
    next = row.after.index;
    doneBytes += objectBytes(row);
  };
  while (next <= end) await reading.run(nextObject);
  onProgress?.({ doneBytes: totalBytes, totalBytes, index: end });
  const { head, nextIndex } = reading.view;
  if (!isIncomplete(head, nextIndex)) return describe(reading);
  const message = `the objects in ${store.location} are intact, but it is not complete: ${whyIncomplete(head)}`;
  throw new ProglogError("UNAVAILABLE", message);
}
