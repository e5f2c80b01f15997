import type { Mistake } from "./bug.ts";

const MERGE = "src/storage/log/sparse/merge.ts";
const ERASED_SEGMENTS = "src/storage/log/reclaim/erased-segments.ts";
const FORGETTING = "src/storage/log/topics/forgetting.ts";
const RANGES = "(ranges, pace)";
const WITHOUT_LAST_RANGE = "(ranges.slice(0, -1), pace)";

/** Mistakes in merges, pieces and forgotten ranges. */
export const YEARS_BUGS: readonly Mistake[] = [
  {
    name: "merge-uses-uncommitted-removal",
    file: MERGE,
    find: "this.#isRepair = isRepair;",
    replace:
      "this.#isRepair = isRepair; deps = { ...deps, committed: { index: deps.committed.index, table: deps.appended.topics } };",
    why: "a merge drops records whose removal is truncated later",
  },
  {
    name: "merge-ignores-hold",
    file: "src/storage/log/reclaim/merger.ts",
    find: "!isHeld()",
    replace: "true",
    why: "a merge drops records that the archive does not have yet",
  },
  {
    name: "merge-misses-row",
    file: MERGE,
    find: RANGES,
    replace: WITHOUT_LAST_RANGE,
    why: "an index lacks the row of a live batch, so that the proof of a merge fails",
  },
  {
    name: "merge-misses-row-unproven",
    file: MERGE,
    find: RANGES,
    replace: WITHOUT_LAST_RANGE,
    unguarded: {
      find: "file.proveWhole(result.end, expected)",
      replace: "file.proveWhole(result.end)",
    },
    why: "an index lacks the row of a live batch, and a merge without its proof drops the batch",
  },
  {
    name: "merge-drops-abort",
    file: "src/storage/log/sparse/sparse-writer.ts",
    find: "if (!stays) continue;",
    replace: "if (!stays || entry.type === 9) continue;",
    why: "a merge drops the end of a transaction whose records stay",
  },
  {
    name: "read-across-merge",
    file: "src/storage/log/segment/segment-editor.ts",
    find: "await Promise.all(inputs.map((each) => each.beginSwap(progress, !staying.has(each))));",
    replace:
      'if (edit.kind !== "merge") await Promise.all(inputs.map((each) => each.beginSwap(progress, !staying.has(each))));',
    why: "a read continues in segments that a merge has replaced",
  },
  {
    name: "inputs-deleted-before-commit",
    file: "src/storage/log/sparse/install.ts",
    find: "nameOf(installation))));\n  await durably(disk.syncDirectory(directory));",
    replace: "nameOf(installation))));",
    why: "a power cut leaves neither the result of a merge nor all its inputs",
  },
  {
    name: "truncates-before-piece",
    file: "src/storage/log/recovery/log-truncation.ts",
    find: "if (fromIndex === appender.lastIndex + 1 &&",
    replace: "await this.removeFrom(fromIndex);\n    if (fromIndex === appender.lastIndex + 1 &&",
    why: "a follower that crashes while it fetches a piece has lost entries that it had acknowledged",
  },
  {
    name: "sparse-segment-replayed",
    file: "src/storage/log/recovery/recovery.ts",
    find: "maySkip ? await provenCommitIndex(sealed, known, hasLostHeader) : known",
    replace: "known",
    why: "a start takes skipped entries for uncommitted, and replays them",
  },
  {
    name: "abort-ignores-needs",
    file: "src/storage/log/read/transaction-filter.ts",
    find: "ranges.requiredCommitIndex > committed.index",
    replace: "false",
    why: "a server that is behind returns aborted records whose abort is skipped",
  },
  {
    name: "skipped-records-are-lost",
    file: "src/storage/log/read/batch-finder.ts",
    find: ": missingCopy(offset, end);",
    replace: ': recordsLost(offset, end, "are missing");',
    why: "a server that is behind takes records whose removal it lacks for lost, and does not wait for it",
  },
  {
    name: "live-range-forgotten",
    file: FORGETTING,
    find: "range.to <= ownStart && !isInCopy(range)",
    replace: "true",
    why: "a leader forgets the erasure of a record that readers still get",
  },
  {
    name: "forgotten-span-ignored",
    file: ERASED_SEGMENTS,
    find: "spans: forgotten.all.filter(isPending)",
    replace: "spans: []",
    why: "a server that was away keeps the content of a forgotten range",
  },
  {
    name: "clean-span-survives-repair",
    file: ERASED_SEGMENTS,
    find: "this.#clean = new WeakSet();",
    replace:
      "this.#clean = new WeakSet(this.#deps.committed.table.erasures.forgotten.all.filter((span) => this.#clean.has(span)));",
    why: "the content of a forgotten range stays after a repair has brought it back",
  },
  {
    name: "empty-segments-stay-apart",
    file: "src/storage/log/sparse/plan.ts",
    find: "candidates.slice(at, at + limits.mergeInputsMax)",
    replace: "candidates.slice(at, at + 1)",
    why: "the files of a server grow with the expired traffic",
  },
];
