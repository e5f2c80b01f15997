/** The checks of consumer groups. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { Groups } from "../../src/groups/kafka/core/index.ts";
import { GroupChecker } from "./checker.ts";
import { OffsetHistory } from "./offset-history.ts";

describe("the checks of groups", () => {
  const member = { groupId: "g", memberId: "a-1", instanceId: "a" };

  function rulesOf(action: (checker: GroupChecker) => void): string[] {
    const checker = new GroupChecker();
    action(checker);
    return checker.violations.map(({ rule }) => rule);
  }

  test("an old offset after an answered commit", () => {
    const messages: string[] = [];
    const history = new OffsetHistory((message) => messages.push(message));
    history.read(-1, 1);
    history.write(5, 2).answeredAtMs = 3;
    const unanswered = history.write(6, 4);
    history.read(5, 5);
    history.read(6, 5);
    assert.deepEqual(messages, []);
    history.read(-1, 5);
    unanswered.answeredAtMs = 6;
    history.read(5, 7);
    history.read(9, 7);
    assert.equal(messages.length, 3);
  });

  test("two assignments of a generation, and the part of another member", () => {
    const partitions = new Map([
      ["a-1", [0]],
      ["b-2", [1]],
    ]);
    const found = rulesOf((checker) => {
      for (const number of [1, 2]) checker.planned({ number, partitions });
      checker.synced(member, 1, 1, { number: 1, partitions: [0] });
      checker.synced(member, 1, 1, { number: 2, partitions: [0] });
      checker.synced(member, 2, 1, { number: 2, partitions: [1] });
    });
    assert.deepEqual(found, ["C2", "C2"]);
  });

  test("a process that is accepted after its successor", () => {
    const found = rulesOf((checker) => {
      checker.accepted({ ...member, memberId: "a-2" }, 3, 10, true, 20);
      // A former leader, and a request from before.
      checker.accepted(member, 2, 30, false, 31);
      checker.accepted(member, 3, 15, false, 31);
      checker.accepted(member, 3, 30, false, 31);
    });
    assert.deepEqual(found, ["C5"]);
  });

  test("a commit of an earlier generation", () => {
    const found = rulesOf((checker) => {
      checker.planned({ number: 1, partitions: new Map([["a-1", [0]]]) });
      checker.synced(member, 2, 10, { number: 1, partitions: [0] });
      checker.committed("g", 1, 9);
      checker.committed("g", 2, 11);
      checker.committed("g", 1, 11);
    });
    assert.deepEqual(found, ["C5"]);
  });

  test("a server that has something left after `deposed`", () => {
    const groups = { nextAtMs: 5, size: 0, heldBytes: 0 } as unknown as Groups;
    assert.deepEqual(
      rulesOf((checker) => checker.deposed(groups, 1)),
      ["C1", "C6"],
    );
  });
});
