import { rest, scrubSides } from "../common-operations.ts";
import type { State, Tuning } from "../driver.ts";
import { damageFile, hasEmptyActiveSegment } from "../files.ts";
import type { Machine } from "../machine/machine.ts";
import { Program } from "./program.ts";

/** The deletions and erasures come last, so that a truncation removes their entries and must repeat them. */
async function withBacklog(machine: Machine, tuning?: Tuning): Promise<Program> {
  const program = await Program.open(machine, tuning);
  await program.append("scratch");
  await program.appendRounds(4);
  await program.addExpiring();
  await program.appendRounds(4);
  await program.deleteTopic("scratch");
  await program.truncateFront("busy", 4);
  await program.truncateFront("default", 2);
  await program.erase("default", 2);
  await program.erase("busy", 5);
  return program;
}

/** The erasure of the newest record leaves the active segment empty. */
async function reclaimed(machine: Machine): Promise<Program> {
  const program = await withBacklog(machine);
  await program.erase("rare", await program.append("rare"));
  await rest(program);
  await program.embedded.reclaim();
  return program;
}

function hasBacklog({ log }: Program): boolean {
  return log.retention.reclaimStatus.pendingErasures > 0 && log.entries.segmentCount > 3;
}

export const EMBEDDED_STATES: Readonly<Record<string, State<Program>>> = {
  // The rate limit makes rewrites pause, which they do without any lock.
  "embedded-backlog": {
    prepare: (machine) => withBacklog(machine, { reclaimBytesPerSecond: 1_000 }),
    isReached: (program) => hasBacklog(program) && program.log.entries.firstIndex === 1,
  },
  // The first segment names a deleted predecessor, so a truncation needs disk space.
  "embedded-trimmed": {
    async prepare(machine) {
      const program = await withBacklog(machine);
      await program.truncateFront("rare", 1);
      return program;
    },
    isReached: (program) => hasBacklog(program) && program.log.entries.firstIndex > 1,
  },
  "embedded-reclaimed": {
    prepare: reclaimed,
    isReached: (program) =>
      hasEmptyActiveSegment(program) && program.log.retention.reclaimStatus.reclaimedBytes > 0,
  },
  "embedded-relaxed": {
    prepare: (machine) => withBacklog(machine, { fsync: false, tailCacheBytesMax: 50_000 }),
    resume: (program) => program.appendRounds(1),
    isReached: ({ machine, log }) =>
      machine.disk.medium.unsyncedBytes() > 0 &&
      log.records.readCached(8, { maxBytes: 1, limitOffset: 9 }) !== undefined,
  },
  "embedded-bad-indexes": {
    async prepare(machine) {
      const program = await withBacklog(machine);
      damageFile(program, ".index", 1, 12);
      damageFile(program, ".parts", 2, 24);
      return program;
    },
    async isReached(program) {
      const lines: string[] = [];
      program.machine.trace = (line) => void lines.push(line);
      await scrubSides(program);
      return lines.filter((line) => line.includes("log.indexes-rebuilt")).length === 2;
    },
  },
  "embedded-bad-side": {
    prepare: reclaimed,
    resume(program) {
      damageFile(program, ".side", -1, 200);
      return program.log.repairs.verify();
    },
    isReached: (program) =>
      hasEmptyActiveSegment(program) && program.log.repairs.damagedFiles.length === 1,
  },
};
