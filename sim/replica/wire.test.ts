import assert from "node:assert/strict";
import { test } from "node:test";
import type { PeerMessage } from "../../src/cluster/replica/index.ts";
import { Watch } from "../checkers/index.ts";
import { ContentDigests } from "./content.ts";
import { watchMessage } from "./wire.ts";

/**
 * The rules that an acknowledgement in `term` breaks, for a replica whose disk has term 5 and 10
 * entries, the last of them with `lastTerm`.
 */
function broken(term: number, index: number, lastTerm: number | undefined): string[] {
  const rules: string[] = [];
  const watch = new Watch(
    (rule) => rules.push(rule),
    () => undefined,
  );
  const message = { kind: "appendEntriesResponse", from: 1, to: 2, term, index };
  const envelope = { kind: "raft", from: 1, to: 2, message };
  const disk = { last: () => ({ index: 10, term: lastTerm }), vote: () => ({ term: 5, vote: 0 }) };
  watchMessage(watch, envelope as unknown as PeerMessage, disk, new ContentDigests());
  return rules;
}

test("an acknowledgement beyond the durable end breaks a rule, unless a new leader has truncated the log since", () => {
  assert.deepEqual(broken(4, 10, 4), []);
  assert.deepEqual(broken(5, 11, 5), ["I7"]);
  assert.deepEqual(broken(4, 11, 5), []);
});

test("a newer term alone does not justify an acknowledgement beyond the durable end", () => {
  assert.deepEqual(broken(4, 11, 4), ["I7"]);
  assert.deepEqual(broken(5, 11, undefined), ["I7"]);
});
