/** Checks the guarantees of docs/consumers.md, from the notes of the workers and from the topics. */
import type { Violation } from "../../../sim/checkers/index.ts";
import type { Note, Numbered } from "./notes.ts";

export interface Output extends Numbered {
  /** The call of the handler that produced it. */
  readonly call: string;
}

export interface Evidence {
  /** The number of acknowledged records of each key. */
  readonly acknowledged: ReadonlyMap<string, number>;
  readonly notes: readonly Note[];
  /** In the order of their partitions. */
  readonly outputs: readonly Output[];
  readonly deadLetters: readonly Numbered[];
  /** The failures after which a record becomes a dead letter. */
  readonly attempts: number;
}

export interface Judgement {
  readonly violations: readonly Violation[];
  readonly calls: number;
  /** Calls that threw. */
  readonly failures: number;
  /** Calls that followed another one for their record that had not thrown. */
  readonly repeats: number;
  /** Calls that had lost their lease, and ran at the same time as another one of their key, or after it. */
  readonly overlaps: number;
  /** Those of them that overlapped with a later record, not only with a repeat of their own. */
  readonly overlapsWithLater: number;
}

interface Call extends Numbered {
  readonly name: string;
  readonly worker: string;
  ending: "return" | "throw" | "killed" | undefined;
  /** Its signal was aborted, or its process was paused, in which case no timer can abort it in time. */
  mayHaveLostLease: boolean;
  /** The highest record of its key that was started by another call before its end. */
  overtakenBy: number | undefined;
}

type Violate = (rule: string, message: string) => void;

/** The two leases of a record that must expire while it is tried alone, before it is a dead letter. */
const INTERRUPTIONS_MIN = 2;

const nameOf = ({ key, number }: Numbered): string => `${key}#${number}`;

export function judge(evidence: Evidence): Judgement {
  const violations: Violation[] = [];
  const violate: Violate = (rule, message) => void violations.push({ rule, message });
  const byRecord = followCalls(evidence, violate);
  checkResults(evidence, byRecord, violate);
  const calls = [...byRecord.values()].flat();
  const overtaken = calls.filter(({ overtakenBy }) => overtakenBy !== undefined);
  for (const call of overtaken.filter(({ mayHaveLostLease }) => !mayHaveLostLease)) {
    violate("overlap", `${call.name} had the lease of ${nameOf(call)} when another call started`);
  }
  const repeated = [...byRecord.values()].flatMap((ofRecord) => ofRecord.slice(0, -1));
  return {
    violations,
    calls: calls.length,
    failures: calls.filter(({ ending }) => ending === "throw").length,
    repeats: repeated.filter(({ ending }) => ending !== "throw").length,
    overlaps: overtaken.length,
    overlapsWithLater: overtaken.filter(({ number, overtakenBy = 0 }) => overtakenBy > number)
      .length,
  };
}

/** A group without dead letters has one output for each record, in the order of its key. */
export function judgeBatches(
  acknowledged: Evidence["acknowledged"],
  outputs: readonly Numbered[],
): Violation[] {
  const messages: string[] = [];
  const counts = new Map<string, number>();
  for (const output of outputs) {
    const next = counts.get(output.key) ?? 0;
    if (output.number !== next) messages.push(`${nameOf(output)} is in the place of #${next}`);
    counts.set(output.key, output.number + 1);
  }
  for (const [key, count] of acknowledged) {
    if ((counts.get(key) ?? 0) < count) messages.push(`${key}#${count - 1} has no output`);
  }
  return messages.map((message) => ({ rule: "batch-outputs", message }));
}

/** Checks the order of each key. Returns the calls for each record. */
function followCalls({ notes, deadLetters }: Evidence, violate: Violate): Map<string, Call[]> {
  const byRecord = new Map<string, Call[]>();
  const running = new Map<string, Call>();
  const highest = new Map<string, number>();
  const dead = new Set(deadLetters.map(nameOf));
  const justResumed = new Set<string>();
  for (const note of notes) {
    // A pause can come between the worker's check of the lease and the first line of the handler.
    const wasPaused = justResumed.delete(note.worker);
    if (note.kind === "start") {
      const { call: name, worker, key, number } = note;
      const call: Call = {
        name,
        worker,
        key,
        number,
        ending: undefined,
        mayHaveLostLease: wasPaused,
        overtakenBy: undefined,
      };
      const reached = highest.get(key) ?? 0;
      const before = nameOf({ key, number: number - 1 });
      const hasReturned = byRecord.get(before)?.some(({ ending }) => ending === "return") === true;
      if (number > 0 && !hasReturned && !dead.has(before)) {
        violate("order", `${name} started ${nameOf(call)} before ${before} was finished`);
      } else if (number < reached && !wasPaused) {
        violate("order", `${name} started ${nameOf(call)} after ${key}#${reached}`);
      }
      if (number < reached && wasPaused) call.overtakenBy = reached;
      for (const other of running.values()) {
        if (other.key !== key) continue;
        const [stale, later] = wasPaused ? [call, other] : [other, call];
        stale.overtakenBy = Math.max(stale.overtakenBy ?? 0, later.number);
      }
      highest.set(key, Math.max(reached, number));
      running.set(name, call);
      byRecord.set(nameOf(call), [...(byRecord.get(nameOf(call)) ?? []), call]);
      continue;
    }
    if (note.kind === "resumed") justResumed.add(note.worker);
    for (const call of running.values()) {
      if ("call" in note ? call.name !== note.call : call.worker !== note.worker) continue;
      if (note.kind === "abort" || note.kind === "resumed") {
        call.mayHaveLostLease = true;
      } else {
        call.ending = note.kind;
        running.delete(call.name);
      }
    }
  }
  return byRecord;
}

/** Each acknowledged record has exactly one result: an output, or a dead letter with a cause. */
function checkResults(
  { acknowledged, outputs, deadLetters, attempts }: Evidence,
  byRecord: ReadonlyMap<string, readonly Call[]>,
  violate: Violate,
): void {
  const finished = new Set<string>();
  for (const result of [...outputs, ...deadLetters]) {
    const name = nameOf(result);
    if (finished.has(name)) violate("twice", `${name} has more than one output or dead letter`);
    finished.add(name);
  }
  for (const [key, count] of acknowledged) {
    for (let number = 0; number < count; number++) {
      const name = nameOf({ key, number });
      if (!finished.has(name)) violate("lost", `${name} has no output and no dead letter`);
    }
  }
  const last = new Map<string, number>();
  for (const output of outputs) {
    const { key, number } = output;
    const previous = last.get(key) ?? 0;
    if (number < previous) violate("output-order", `${nameOf(output)} follows ${key}#${previous}`);
    last.set(key, number);
    const call = byRecord.get(nameOf(output))?.find(({ name }) => name === output.call);
    if (call?.ending === "return") continue;
    violate("output-cause", `${nameOf(output)} is from ${output.call}, which has not returned`);
  }
  for (const letter of deadLetters) {
    const calls = byRecord.get(nameOf(letter)) ?? [];
    const failures = calls.filter(({ ending }) => ending === "throw").length;
    const interruptions = calls.filter((call) => call.ending === "killed" || call.mayHaveLostLease);
    if (failures >= attempts || interruptions.length >= INTERRUPTIONS_MIN) continue;
    const history = `${failures} failures and ${interruptions.length} interruptions`;
    violate("dead-cause", `${nameOf(letter)} is a dead letter after ${history}`);
  }
}
