import type { Mistake } from "./bug.ts";

/** Mistakes in evicting and fetching cold segments. */
export const TIERING_BUGS: readonly Mistake[] = [
  {
    name: "evicts-on-tail",
    file: "src/storage/archive/cold-source/cold-packs.ts",
    find: "verified(from.index, to.index)",
    replace: "verified(from.index, Math.min(to.index, listed.head.verifiedEnd))",
    why: "a server evicts a segment whose end is in no verified pack",
  },
  {
    name: "evicts-without-read-back",
    file: "src/storage/archive/writer/session.ts",
    find: "await this.#scrubber.readBack([keyOf(row)]);",
    replace: "",
    why: "servers rely on a pack that the store has damaged",
  },
  {
    name: "evicts-for-foreign-head",
    file: "src/storage/archive/cold-source/cold-packs.ts",
    find: "listed.head.owner !== this.#options.log.clusterId",
    replace: "false",
    why: "a server relies on the archive of another cluster",
  },
  {
    name: "evicts-across-gap",
    file: "src/storage/archive/cold-source/listed-packs.ts",
    find: " || row.before.index > next) return undefined;",
    replace: ") return undefined;",
    why: "a server evicts entries between two packs",
  },
  {
    name: "votes-before-copy",
    file: "src/cluster/replica/members.ts",
    find: "if (!isComplete) {",
    replace: "if (false) {",
    why: "a new server replaces another one before it has the entries that the archive has lost",
  },
  {
    name: "loss-without-asking",
    file: "src/storage/log/tiering/lost-segments.ts",
    find: "this.others?.exist() !== true",
    replace: "true",
    why: "readers skip the records of a lost pack that another server has",
  },
  {
    name: "silent-voter-lacks",
    file: "src/cluster/replica/peer-entries.ts",
    find: "hasAllAnswers && hasWaitedForSilent",
    replace: "true",
    why: "readers skip the records of a lost pack while the server with the last copy restarts",
  },
  {
    name: "unlink-before-mark",
    file: "src/storage/log/tiering/evict-and-fetch-back.ts",
    find: "await this.#writeList([row]);",
    replace:
      "await segment.makeCold(row, kept, rename); this.#listed.push(segment); return this.#writeList([]);",
    why: "a crash leaves a segment that is neither on the disk nor listed as cold",
  },
  {
    name: "fetch-skips-erasure",
    file: "src/storage/log/tiering/evict-and-fetch-back.ts",
    find: "droppableIn(this.#deps), erasures: committed.table.erasures",
    replace: "droppableIn(this.#deps)",
    why: "a segment that is fetched back has erased content",
  },
  {
    name: "fetch-ignores-needs",
    file: "src/storage/log/tiering/evict-and-fetch-back.ts",
    find: "requiredCommitIndex > appender.syncedIndex",
    replace: "false",
    why: "a server that is behind fetches back a segment without records that it still serves",
  },
  {
    name: "fetch-keeps-old-head",
    file: "src/storage/archive/cold-source/cold-packs.ts",
    find: "listed = await unlessAborted(this.#list(), signal);",
    replace: "",
    why: "a pack that the leader has rewritten counts as lost",
  },
  {
    name: "outage-is-data-loss",
    file: "src/storage/archive/cold-source/cold-packs.ts",
    find: 'return new ProglogError("UNAVAILABLE", message, { cause, details })',
    replace:
      'return new ProglogError("DATA_LOSS", message, { details: { from_index: "1", to_index: "1000000" } })',
    why: "readers skip cold records while the store is down",
  },
  {
    name: "cold-marker-is-commit",
    file: "src/storage/log/read/transaction-filter.ts",
    find: "const ranges = await segment.reading(",
    replace: "if (segment.isCold) continue; const ranges = await segment.reading(",
    why: "a transaction whose abort is in a cold segment counts as committed",
  },
  {
    name: "group-state-evicted",
    file: "src/storage/log/tiering/evict-and-fetch-back.ts",
    find: "internal.length === 0",
    replace: "true",
    why: "a new leader needs the store to load its groups",
  },
  {
    name: "new-archive-over-cold-log",
    file: "src/storage/archive/catalog/claim.ts",
    find: "request.reliance !== undefined",
    replace: "false",
    why: "a leader with cold segments begins a new archive in an empty place",
  },
];
