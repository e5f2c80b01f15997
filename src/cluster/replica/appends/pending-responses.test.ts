import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { ProglogError } from "#base";
import type { AppendResponse, AppendStream } from "#base";
import { PendingResponses } from "./pending-responses.ts";
import { ProposalQueue } from "./proposal-queue.ts";
import { Proposal } from "./proposals.ts";

const overwritten = new ProglogError("UNAVAILABLE", "overwritten", { notAppended: true });
const lost = new ProglogError("UNAVAILABLE", "lost");

describe("appends in progress when the leader was replaced", () => {
  /** Appends at indexes 5, 6 and 7 in term 2, held until the given entries are committed. */
  function hold(): {
    readonly outcomes: string[];
    readonly stream: AppendStream;
    readonly commit: (terms: readonly (number | undefined)[], commitIndex: number) => void;
    readonly fail: () => void;
    readonly queue: ProposalQueue;
  } {
    const queue = new ProposalQueue();
    const answers = new PendingResponses(queue);
    const outcomes: string[] = [];
    const stream: AppendStream = {};
    for (const index of [5, 6, 7]) {
      const note = (what: string): void => void outcomes.push(`${index} ${what}`);
      const content = { kind: "record", record: { value: null } } as const;
      const options = index === 7 ? { stream } : {};
      const proposal = new Proposal(
        content,
        1,
        options,
        () => note("committed"),
        (error) => note(error.message),
      );
      queue.push(proposal);
      queue.beginRound({ bytes: 1, smallBytes: 1 });
      queue.shift();
      queue.endRound(0);
      const answer: AppendResponse = {
        baseOffset: index,
        recordCount: 1,
        term: 2,
        timestampMs: 0,
        duplicate: false,
      };
      Object.assign(proposal, { response: answer, waitIndex: index });
      answers.add(proposal);
    }
    answers.hold(overwritten);
    const commit = (terms: readonly (number | undefined)[], commitIndex: number): void => {
      const termAt = (index: number): number | undefined => terms[index - 5];
      answers.resolveHeld({ commitIndex, termAt }, overwritten, lost);
      answers.commit(commitIndex);
    };
    return { outcomes, stream, commit, fail: () => answers.failHeld(lost), queue };
  }

  test("succeed when the next leader commits them, one after the other", () => {
    const { outcomes, commit, queue } = hold();
    commit([2, 2, 2], 5);
    assert.deepEqual(outcomes, ["5 committed"]);
    commit([2, 2, 2, 3], 8);
    assert.deepEqual(outcomes, ["5 committed", "6 committed", "7 committed"]);
    assert.equal(queue.pendingCount, 0);
  });

  test("fail as not appended when another entry replaced them, or an earlier entry has a later term", () => {
    const { outcomes, commit } = hold();
    commit([2, 3], 6);
    assert.deepEqual(outcomes, ["5 committed", "6 overwritten", "7 overwritten"]);
  });

  test("stay pending while no entry of a later term is committed", () => {
    const { outcomes, commit, fail, queue } = hold();
    commit([2, 2], 4);
    assert.deepEqual(outcomes, []);
    commit([2, 2], 6);
    assert.deepEqual(outcomes, ["5 committed", "6 committed"]);
    fail();
    assert.deepEqual(outcomes.slice(2), ["7 lost"]);
    assert.equal(queue.pendingCount, 0);
  });

  test("have an unknown outcome if the log starts after them", () => {
    const { outcomes, commit } = hold();
    commit([undefined, undefined, undefined, undefined, 4], 9);
    assert.deepEqual(outcomes, ["5 lost", "6 lost", "7 lost"]);
  });

  test("end their streams: later appends are refused", () => {
    assert.equal(hold().stream.failed, overwritten);
  });
});
