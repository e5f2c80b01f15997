import { encodeFrames } from "../../log/index.ts";
import type { Frames } from "../../log/index.ts";
import { stateAfter } from "./cleanup.ts";
import type { StateOptions } from "./cleanup.ts";
import * as limits from "./limits.ts";
import { PackBuilder } from "./pack.ts";
import type { Pack } from "./pack.ts";
import type { Row } from "./row.ts";
import { readObject } from "./stored.ts";
import type { ReadableStore } from "./stored.ts";

/**
 * The pack after `last`, in memory, from the first of the tail objects that continue it. It is for
 * entries that the log no longer has.
 */
export async function packOfTail(
  store: ReadableStore,
  last: Row,
  tail: readonly Row[],
  options: StateOptions,
): Promise<Pack> {
  const state = await stateAfter(store, [last], last.after.index - 1, options);
  const builder = await PackBuilder.after(state.marker());
  const chunks: Uint8Array[] = [];
  const frames = ({ entries }: Frames): void => {
    // A tail object can begin inside the last pack.
    const later = entries.filter(({ index }) => index >= builder.entries.after.index);
    if (later.length === 0) return;
    const step = encodeFrames(later);
    builder.add(step);
    chunks.push(step.bytes);
  };
  let needs = 0;
  for (const row of tail) {
    const isFull = builder.entries.logBytes + row.sectionBytes.log > limits.packBytesMax;
    if (isFull && chunks.length > 0) break;
    await readObject(store, row, { frames }, options);
    needs = Math.max(needs, row.needs);
  }
  return builder.finish(needs, () => chunks);
}
