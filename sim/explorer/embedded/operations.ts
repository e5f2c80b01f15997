import {
  COMMON_OPERATIONS,
  DELETES,
  eraseInBackground,
  READS,
  reclaimInBackground,
  rest,
  REWRITES,
  ROLLS,
} from "../common-operations.ts";
import type { Operation } from "../driver.ts";
import { checkRead, readConcurrently } from "../reads.ts";
import type { Program } from "./program.ts";

const TRUNCATES = /^truncate \d+\.log$/m;

/** Fills segments that have the names of removed ones, and rewrites them. */
async function refill(program: Program): Promise<void> {
  const offset = await program.append("default", 100);
  await program.appendRounds(2);
  await program.erase("default", offset);
  await eraseInBackground(program);
}

/** Like `Promise.all`, but leaves nothing running after an error. */
async function allEnded(calls: readonly Promise<unknown>[]): Promise<void> {
  await Promise.allSettled(calls);
  await Promise.all(calls);
}

/** Reads of the storage engine do not wait for a truncation. They may lose the race, but must not report damage. */
async function readThroughEngine({ log }: Program): Promise<void> {
  for (const partition of log.committedTopics.table.named("busy")?.partitions ?? []) {
    const limitOffset = partition.nextOffset;
    if (limitOffset > 0) {
      await log.records
        .partition(partition)
        .readBatches(limitOffset - 1, { maxBytes: 1, limitOffset });
    }
  }
}

export const EMBEDDED_OPERATIONS: Readonly<Record<string, Operation<Program>>> = {
  ...COMMON_OPERATIONS,
  "read-each": { run: (program) => readConcurrently(program, 1), evidence: READS },
  // These reads start together. In a loop, the first one that waits would keep the others out of the overlap.
  "read-erased": {
    run: (program) =>
      allEnded([
        checkRead(program, "default", 2, 1),
        checkRead(program, "busy", 5, 1),
        checkRead(program, "scratch", 0, 1),
      ]),
    evidence: READS,
  },
  "read-engine": {
    run: readThroughEngine,
    evidence: READS,
    mayReject: ["UNAVAILABLE", "UNKNOWN_LOG", "OFFSET_OUT_OF_RANGE"],
  },
  append: {
    async run(program) {
      await program.appendRounds(2);
      await rest(program);
    },
    evidence: ROLLS,
  },
  "create-topic": { run: (program) => program.append("late"), evidence: /^write \d+\.log$/m },
  "delete-topic": { run: (program) => program.deleteTopic("rare"), evidence: DELETES },
  erase: {
    async run(program) {
      await program.erase("busy", 6);
      await program.erase("rare", 0);
      await eraseInBackground(program);
    },
    evidence: REWRITES,
  },
  "erase-newest": {
    async run(program) {
      // The erasure of such a short value enlarges its segment.
      await program.erase("rare", await program.append("rare", 0, "x"));
      await rest(program);
      await eraseInBackground(program);
    },
    evidence: ROLLS,
  },
  "truncate-front": {
    async run(program) {
      await program.truncateFront("rare", 3);
      await program.truncateFront("busy", 6);
      await program.truncateFront("default", 5);
    },
    evidence: DELETES,
  },
  "truncate-back": { run: (program) => program.truncateBack(5), evidence: TRUNCATES },
  "truncate-refill": {
    async run(program) {
      await program.truncateBack(3);
      await refill(program);
    },
    evidence: REWRITES,
  },
  reset: { run: (program) => program.reset(), evidence: DELETES },
  "reset-refill": {
    async run(program) {
      await program.reset();
      await refill(program);
    },
    evidence: REWRITES,
  },
  reclaim: { run: reclaimInBackground, evidence: REWRITES },
  "reclaim-now": {
    run: ({ embedded }) => embedded.reclaim(),
    evidence: REWRITES,
    mayReject: ["UNAVAILABLE"],
  },
  retention: { run: (program) => program.expire(), evidence: /^write \d+\.log$/m },
};
