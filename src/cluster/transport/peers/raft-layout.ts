import type { MessageKind } from "#cluster/raft";

/** Describes how one kind of Raft message is encoded. The fields that all kinds share are not listed. */
export interface Layout {
  /** The number that identifies this message kind on the wire. Never reuse a number for another kind. */
  readonly code: number;
  /** The names of the message's u64 fields, in the order in which they are encoded. */
  readonly numbers: readonly string[];
  /** The field that is stored in the lowest bit of the flags. */
  readonly flag?: string;
  /** The variable-length data that follows the u64 fields, if any. */
  readonly tail?: "entries" | "snapshot";
}

/** The wire layout of each Raft message kind. Omitting a kind is a compile error. */
export const RAFT_LAYOUTS: Readonly<Record<MessageKind, Layout>> = {
  requestVote: { code: 16, numbers: ["lastIndex", "lastTerm"], flag: "transfer" },
  requestVoteResponse: { code: 17, numbers: [], flag: "rejected" },
  requestPreVote: { code: 18, numbers: ["lastIndex", "lastTerm"] },
  requestPreVoteResponse: { code: 19, numbers: [], flag: "rejected" },
  appendEntries: {
    code: 20,
    numbers: ["previousIndex", "previousTerm", "commit", "damageId", "repairIndex"],
    tail: "entries",
  },
  appendEntriesResponse: {
    code: 21,
    numbers: ["index", "hintIndex", "hintTerm", "damageId"],
    flag: "rejected",
  },
  heartbeat: { code: 22, numbers: ["commit", "readRound"] },
  heartbeatResponse: { code: 23, numbers: ["readRound", "damageId"] },
  installSnapshot: { code: 24, numbers: [], tail: "snapshot" },
  timeoutNow: { code: 25, numbers: [] },
  propose: { code: 26, numbers: [], tail: "entries" },
  readIndex: { code: 27, numbers: ["readId"] },
  readIndexResponse: { code: 28, numbers: ["readId", "index"] },
  transferLeadership: { code: 29, numbers: ["target"] },
};

/** The wire code of an `installSnapshot` with a sparse snapshot, which must not replace the whole log. */
export const SPARSE_SNAPSHOT_CODE = 30;

/** The wire codes of messages that do not come from the Raft core. */
export const OTHER_CODES = {
  ping: 1,
  pong: 2,
  fetchEntries: 48,
  fetchedEntries: 49,
  call: 50,
  reply: 51,
} as const;

export const RAFT_KINDS: ReadonlyMap<number, MessageKind> = new Map([
  ...Object.entries(RAFT_LAYOUTS).map(([kind, { code }]) => [code, kind as MessageKind] as const),
  [SPARSE_SNAPSHOT_CODE, "installSnapshot"],
]);
