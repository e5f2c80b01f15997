import type { Mistake } from "./bug.ts";

/** Mistakes that need varying delays, failed calls, damage, graceful shutdowns, or sorted segments. */
export const DISK_BUGS: readonly Mistake[] = [
  {
    name: "close-overtakes-read",
    file: "src/storage/log/segment/segment-files.ts",
    find: "const read = await file.read(bytes, 0);",
    replace: "const read = size; void file.read(bytes, 0).catch(() => undefined);",
    why: "a file's bytes are used after its close, which can complete before the read",
  },
  {
    name: "unlisted-is-empty",
    file: "src/storage/log/segment/segment-files.ts",
    find: "const names = await disk.list(directory);",
    replace: "const names = await disk.list(directory).catch(() => []);",
    why: "a start that cannot list its directory begins a new log there",
  },
  {
    name: "active-repair-needs-restart",
    file: "src/cluster/replica/replica.ts",
    find: "exclusively: consensus.exclusively,",
    replace:
      "exclusively: (work) => (consensus.damaged ? consensus.exclusively(work) : Promise.resolve()),",
    why: "the repair of the active segment is installed only if a start has found the damage",
  },
  {
    name: "closed-too-soon",
    file: "src/storage/log/log.ts",
    find: "return this.#closing;",
    replace: "return Promise.race([this.#closing, Promise.resolve()]);",
    why: "a log still writes after `close` has resolved, when another process may have its directory",
  },
  {
    name: "fences-taken-for-freed-records",
    file: "src/storage/log/reclaim/removed-segments.ts",
    find: "Math.min(removedBytes, droppedBytes)",
    replace: "Math.min(removedBytes, Math.max(0, next.head.previousBytes - segment.sizeBytes))",
    unguarded: { find: "segment.isCold || bytes <= bytesMin", replace: "true" },
    why: "after a restart, the fences that a sort has dropped count as freed records, so removed ones stay",
  },
  {
    name: "rewrite-hides-damage",
    file: "src/storage/log/replace/rewrite.ts",
    find: "const { damage } = await segment.scan({ signal: setup.pace.signal });",
    replace: "const { damage } = segment; if (damage.length === 0) return false;",
    why: "a sort that meets damage discards its copy and tries again, without an event or a repair",
  },
  {
    name: "deletion-not-resumed",
    file: "src/cluster/replica/consensus/consensus.ts",
    find: "else if (syncedIndex === lastIndex) this.trim();",
    replace: "",
    why: "segments below the log start stay after a restart, until the log start moves again",
  },
  {
    name: "repair-reads-past-the-end",
    file: "src/storage/log/repair/rebuild.ts",
    find: "this.#copiedTo = range.endPosition;",
    replace:
      "this.#copiedTo = range.endPosition - 1; await this.#segment.withFile(async (old) => { if ((await old.read(new Uint8Array(1), this.#copiedTo++)) === 0) throw lost(this.#segment, 'the file shrank'); });",
    why: "a repair expects the file to have its whole length, so a truncated segment is never repaired",
  },
];
