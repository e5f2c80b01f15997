import fc from "fast-check";
import { ENTRY_TYPE, logWire } from "#storage/log";
import type { Entry } from "#storage/log";
import type { Message, MessageKind } from "#cluster/raft";
import type { PeerMessage } from "../peers/message.ts";
import type { Ends } from "../peers/raft-codec.ts";

/** Sender, receiver and log of all messages in these tests. */
export const ENDS: Ends = { log: "default", from: 7, to: 2 ** 53 - 1 };

const number = fc.maxSafeNat();
const flag = fc.boolean();
const u16 = fc.nat(0xffff);

/**
 * Generates entries of most types. Payloads are both small and large, because the codec copies only small ones into the
 * frame. Feature level entries have their own test.
 */
export const entry: fc.Arbitrary<Entry> = fc
  .record({
    index: number,
    term: number,
    baseOffset: number,
    appendedAt: number,
    type: fc.constantFrom(0, 1, 2, 3, 4),
    recordCount: fc.nat(1_000),
    payload: fc.oneof(
      fc.uint8Array({ maxLength: 100, size: "max" }),
      fc.nat(10_000).map((length) => new Uint8Array(length).fill(length)),
    ),
  })
  .map((shape) => shape as Entry);

const member = fc.record({ replicaId: number, name: fc.constantFrom("a", "b-1") });
const members = fc.array(member, { maxLength: 3 });
const configuration = fc.record({
  voters: members,
  votersOutgoing: members,
  learners: members,
  learnersNext: members,
  autoLeave: flag,
});
const marker = fc.record({
  firstIndex: number,
  previousTerm: number,
  nextOffset: number,
  appendedAt: number,
  logStart: fc.record({
    index: number,
    offset: number,
    retentionBytes: number,
    retentionMs: number,
  }),
  featureLevel: fc.constant(0),
  commitIndex: number,
  topicBytes: number,
  configurationIndex: number,
  configuration,
  state: fc.uint8Array(),
});

/**
 * Generators for the fields of each Raft message kind. They deliberately repeat the codec's table instead of being
 * derived from it.
 */
const FIELDS: Readonly<Record<MessageKind, Readonly<Record<string, fc.Arbitrary<unknown>>>>> = {
  requestVote: { lastIndex: number, lastTerm: number, transfer: flag },
  requestVoteResponse: { rejected: flag },
  requestPreVote: { lastIndex: number, lastTerm: number },
  requestPreVoteResponse: { rejected: flag },
  appendEntries: {
    previousIndex: number,
    previousTerm: number,
    commit: number,
    damageId: number,
    repairIndex: number,
    entries: fc.array(entry, { maxLength: 5 }),
  },
  appendEntriesResponse: {
    index: number,
    rejected: flag,
    hintIndex: number,
    hintTerm: number,
    damageId: number,
  },
  heartbeat: { commit: number, readRound: number },
  heartbeatResponse: { readRound: number, damageId: number },
  installSnapshot: {
    snapshot: fc.record(
      {
        index: number,
        term: number,
        configuration,
        data: marker,
        pieceAfter: fc.record({ index: number, term: number }),
      },
      { requiredKeys: ["index", "term", "configuration", "data"] },
    ),
  },
  timeoutNow: {},
  propose: { entries: fc.array(entry, { maxLength: 5 }) },
  readIndex: { readId: number },
  readIndexResponse: { readId: number, index: number },
  transferLeadership: { target: number },
};

export const KINDS: readonly MessageKind[] = Object.keys(FIELDS) as MessageKind[];

export function raftMessage(kind: MessageKind): fc.Arbitrary<PeerMessage> {
  const { log, from, to } = ENDS;
  return fc
    .record({
      message: fc.record({ term: number, ...FIELDS[kind] }),
      freeBytes: number,
    })
    .map(({ message, freeBytes }) => ({
      kind: "raft",
      log,
      from,
      to,
      message: { kind, from, to, ...message } as unknown as Message,
      freeBytes,
    }));
}

/** All kinds of messages. */
export const peerMessage: fc.Arbitrary<PeerMessage> = fc.oneof(
  ...KINDS.map(raftMessage),
  fc
    .record({ request: number, fromIndex: number, toIndex: number })
    .map((own) => ({ kind: "fetchEntries" as const, ...ENDS, ...own })),
  fc
    .record(
      {
        request: number,
        entries: fc.array(entry, { maxLength: 5 }),
        isDeleted: fc.constant(true as const),
      },
      { requiredKeys: ["request", "entries"] },
    )
    .map((own) => ({ kind: "fetchedEntries" as const, ...ENDS, ...own })),
  fc
    .record({ call: number, method: u16, payload: fc.uint8Array() })
    .map((own) => ({ kind: "call" as const, ...ENDS, ...own })),
  fc
    .record({ call: number, status: u16, payload: fc.uint8Array() })
    .map((own) => ({ kind: "reply" as const, ...ENDS, ...own })),
);

/** An entry of records with the given index and size. */
export function recordsEntry(index: number, bytes: number): Entry {
  const payload = new Uint8Array(bytes).fill(index);
  const position = { index, term: 1, baseOffset: index, appendedAt: 1, recordCount: 1 };
  return { ...position, type: ENTRY_TYPE.records, payload };
}

export { logWire };
