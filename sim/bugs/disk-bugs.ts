import type { Mistake } from "./bug.ts";

/** One mistake each for varying delays, failed calls, damage to an open log, and graceful shutdowns. */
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
];
