import type { OverlapBug } from "./bug.ts";

/** Each removes one guard of the storage engine. */
export const REMOVED_GUARDS: readonly OverlapBug[] = [
  {
    name: "stale-edit",
    file: "src/storage/log/segment/segment-editor.ts",
    find: "if (edit.expects?.holds() === false) throw new SegmentChanged();",
    replace: "",
    why: "a rewrite installs its file although a truncation has changed the segment",
    search: {
      states: ["embedded-backlog"],
      first: ["erasure", "reclaim"],
      second: ["truncate-back", "truncate-refill"],
    },
    violation: /false-damage|wrong-content/,
  },
  {
    name: "edit-after-stop",
    file: "src/storage/log/segment/segment-editor.ts",
    find: "if (failure !== undefined) throw failure;",
    replace: "",
    why: "files still change after an edit has failed halfway, or the log is closed",
    search: { states: ["backlog"], first: ["delete"], second: ["close-now"] },
    violation: /after-close/,
  },
  {
    name: "swap-during-index-write",
    file: "src/storage/log/segment/segment.ts",
    find: "await this.#cacheWrite;",
    replace: "",
    why: "a reader writes an index file after its segment was removed",
    search: {
      states: ["embedded-bad-indexes"],
      first: ["read"],
      second: ["reset"],
      outcomes: ["resume"],
    },
    violation: /stray-file: \d+\.parts/,
  },
  {
    name: "deletion-before-fsync",
    file: "src/storage/log/retention/log-retention.ts",
    find: "if (!options.fsync) await appender.syncWritten();",
    replace: "",
    why: "with relaxed fsync, segments are deleted before the log start that explains it is durable",
    search: { states: ["relaxed"], first: ["expire"], second: ["append", "read"] },
    violation: /^restart: .*segment is missing/,
  },
  {
    name: "repair-undoes-erasure",
    file: "src/storage/log/repair/repair.ts",
    find: "reclaim.lookAgain();",
    replace: "",
    why: "a repair brings an erased record back to the disk, and no erasure follows",
    search: {
      states: ["damaged-erased"],
      first: ["repair", "erase", "erasure"],
      second: ["repair", "erase", "erasure"],
    },
    violation: /erased-bytes: .*no erasure is pending/,
  },
];
