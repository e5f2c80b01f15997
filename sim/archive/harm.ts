import { keyOf, type Row } from "../../src/storage/archive/packs/row.ts";
import type { MemoryStore } from "../../src/storage/archive/testing/memory-store.ts";
import { assert, below, type Random } from "../../src/base/index.ts";

/** A listing shows the first two kinds. Only a download shows a flipped bit. */
export const HARM_KINDS = ["lost", "shortened", "flipped"] as const;
export type HarmKind = (typeof HARM_KINDS)[number];

/** An object that the store has lost or damaged. */
export interface Harm {
  readonly kind: HarmKind;
  readonly key: string;
  /** Undefined for a page. */
  readonly row: Row | undefined;
  readonly original: Uint8Array;
}

/** `object` is a row, or the key of a page. */
export function harm(
  { objects }: MemoryStore,
  object: Row | string,
  kind: HarmKind,
  random: Random,
): Harm {
  const [key, row] = typeof object === "string" ? [object, undefined] : [keyOf(object), object];
  const original = objects.get(key);
  assert(original !== undefined, "the object exists");
  const at = below(random, original.length);
  if (kind === "lost") objects.delete(key);
  else if (kind === "shortened") objects.set(key, original.slice(0, at));
  else objects.set(key, original.with(at, (original[at] as number) ^ (1 << below(random, 8))));
  return { kind, key, row, original };
}

/** Whether the message of an error is about one of these objects. */
export function isAbout(harms: readonly Harm[], message: string): boolean {
  // Nothing has the key of a missing tail object.
  const index = Number(
    /the tail object \(recent upload\) containing entry (\d+) is missing/.exec(message)?.[1],
  );
  return harms.some(
    ({ key, row }) =>
      message.includes(key) ||
      (row?.kind === "tail" && row.before.index <= index && index < row.after.index),
  );
}
