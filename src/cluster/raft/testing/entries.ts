import { ENTRY_TYPE } from "#base";
import type { Entry, NewEntry } from "../index.ts";

/** A proposal with a text as its payload; each ASCII character counts as one byte. */
export function newEntry(text: string): NewEntry {
  const payload = new TextEncoder().encode(text);
  return { type: ENTRY_TYPE.records, baseOffset: 0, appendedAt: 0, recordCount: 1, payload };
}

export function entryOf(term: number, index: number, text: string): Entry {
  return { ...newEntry(text), index, term };
}

export function noopOf(term: number, index: number): Entry {
  return { ...entryOf(term, index, ""), type: ENTRY_TYPE.noop, recordCount: 0 };
}

export function textOf({ payload }: Entry): string {
  return new TextDecoder().decode(payload);
}
