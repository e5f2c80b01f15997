import assert from "node:assert/strict";
import { test } from "node:test";
import { NO_MEMBERS } from "#base";
import type { ConfigurationMember, ProglogError } from "#base";
import type { Hello } from "#cluster/transport";
import * as limits from "../limits.ts";
import { Removals } from "./removals.ts";
import type { RemovalsDeps } from "./removals.ts";

const memberOf = (replicaId: number): ConfigurationMember => ({ replicaId, name: `r${replicaId}` });
const OWN = memberOf(1);
const OTHER = memberOf(2);
const LEADER = memberOf(3);

/** The reaction of a server to the response that it was removed. */
function believes(from: ConfigurationMember, leader: number, silentMs: number): boolean {
  const told: ProglogError[] = [];
  const replica = {
    replicaId: OWN.replicaId,
    isLeading: leader === OWN.replicaId,
    status: {
      leader,
      lastIndex: 9,
      configuration: { ...NO_MEMBERS, voters: [OWN, OTHER, LEADER] },
    },
    log: { tiering: { status: { limitBytes: 0, coldSegments: 0 } } },
    members: { silentMs: () => silentMs },
    onChange: () => () => undefined,
  };
  const parts = {
    replica,
    cut: () => undefined,
    onRemoved: (error: ProglogError) => told.push(error),
  };
  const removals = new Removals(parts as unknown as RemovalsDeps);
  removals.responded(from, { kind: "refused", rejection: "removed", text: "" });
  return told.length > 0;
}

test("a server is accepted although another one used its replica id before it was added", async () => {
  const configuration = { ...NO_MEMBERS, voters: [OWN] };
  const told: (() => void)[] = [];
  let confirmations = 0;
  const replica = {
    replicaId: OWN.replicaId,
    isLeading: true,
    status: { leader: OWN.replicaId, lastIndex: 9, configuration },
    readBarrier: () => Promise.resolve(void (confirmations += 1)),
    onChange: (listener: () => void) => void told.push(listener),
  };
  const parts = { replica, cut: () => undefined, onRemoved: () => assert.fail("it is a member") };
  const removals = new Removals(parts as unknown as RemovalsDeps);
  const refusalOf = (member: ConfigurationMember): string | undefined => {
    const from = { ...member, clusterId: "c", committedIndex: 0 };
    return removals.rejects({ from } as Hello)?.rejection;
  };
  const impostor = { ...OTHER, name: "x" };
  assert.equal(refusalOf(impostor), "busy");
  await new Promise(setImmediate);
  assert.deepEqual([refusalOf(impostor), confirmations], ["removed", 1]);
  configuration.voters.push(OTHER);
  for (const tell of told) tell();
  assert.equal(refusalOf(OTHER), undefined);
});

test("a server that is the leader, or in contact with another leader, ignores that it was removed", () => {
  const { promotedSilentMs } = limits;
  assert.ok(!believes(OTHER, OWN.replicaId, promotedSilentMs));
  assert.ok(!believes(OTHER, LEADER.replicaId, promotedSilentMs - 1));
  assert.ok(believes(OTHER, LEADER.replicaId, promotedSilentMs));
  assert.ok(believes(LEADER, LEADER.replicaId, 0));
  assert.ok(believes(OTHER, 0, 0));
});

test("a new leader closes the connections of servers that are still no members", () => {
  const configuration = { ...NO_MEMBERS, voters: [OWN, LEADER] };
  let changed = (): void => undefined;
  const replica = {
    replicaId: OWN.replicaId,
    isLeading: false,
    status: { configuration },
    onChange: (listener: () => void) => void (changed = listener),
  };
  const cut: number[] = [];
  const parts = { replica, cut: (replicaId: number) => cut.push(replicaId) };
  const removals = new Removals(parts as unknown as RemovalsDeps);
  for (const member of [OTHER, memberOf(4)]) {
    assert.equal(removals.rejects({ from: { ...member, clusterId: "c" } } as Hello), undefined);
  }
  configuration.voters.push(memberOf(4));
  changed();
  assert.equal(cut.length, 0);
  replica.isLeading = true;
  changed();
  changed();
  assert.deepEqual(cut, [OTHER.replicaId]);
});
