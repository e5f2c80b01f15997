import { appendFileSync, readFileSync } from "node:fs";

/** A record, as the producer numbers it: from 0 for each key. */
export interface Numbered {
  readonly key: string;
  readonly number: number;
}

/**
 * A line in the one file to which all workers append, so that the order of the lines is their order in
 * time. `worker` names a process, and `call` one call of its handler. Lines also have `atMs`, to
 * compare them with the logs after a failure.
 */
export type Note =
  | (Numbered & { readonly kind: "start"; readonly worker: string; readonly call: string })
  /** `abort`: the worker has aborted `record.signal`. */
  | { readonly kind: "return" | "throw" | "abort"; readonly worker: string; readonly call: string }
  /** Written by the test: after the end of a killed process, and before SIGCONT. */
  | { readonly kind: "killed" | "resumed"; readonly worker: string };

export function appendNote(file: string, note: Note): void {
  appendFileSync(file, `${JSON.stringify({ atMs: Date.now(), ...note })}\n`);
}

export function readNotes(file: string): Note[] {
  const lines = readFileSync(file, "utf8").split("\n").slice(0, -1);
  return lines.map((line) => JSON.parse(line) as Note);
}
