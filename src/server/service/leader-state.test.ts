import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { ProglogError, systemClock } from "#base";
import { LeaderState } from "./leader-state.ts";
import type { LeaderSession, Recovery } from "./leader-state.ts";

/** A leader whose readings end when the test provides their state. */
function lead(recovery: Omit<Recovery, "error"> = {}) {
  const topics = { isLeading: true, term: 1 };
  const sessions: LeaderSession<string>[] = [];
  const timers = new Set<() => void>();
  const after = (_ms: number, callback: () => void): (() => void) => {
    timers.add(callback);
    return () => void timers.delete(callback);
  };
  const state = new LeaderState<string>({
    topics,
    onLeaderChange: () => () => undefined,
    clock: { ...systemClock, after },
    notLeader: () => new ProglogError("NOT_LEADER", "another server leads"),
    load: (session) => Promise.resolve(void sessions.push(session)),
    onFailure: () => ({ error: new ProglogError("UNAVAILABLE", "it has failed"), ...recovery }),
    onEnd: () => undefined,
  });
  state.follow();
  const endTimers = (): Promise<void> => {
    for (const timer of timers) timer();
    return nextTurn();
  };
  return { topics, sessions, state, timers, endTimers };
}

describe("the state of a leader", () => {
  test("is read again in a new term, and callers of the former reading are refused", async () => {
    const { topics, sessions, state } = lead();
    const former = state.loaded();
    topics.term = 2;
    const next = state.loaded();
    await assert.rejects(former, { code: "NOT_LEADER" });
    assert.equal(sessions[0]?.signal.aborted, true);
    sessions[1]?.provide("second");
    assert.equal(await next, "second");
  });

  test("is read again once for several failures of the same session", () => {
    const { sessions, state } = lead();
    sessions[0]?.provide("first");
    state.fail("first", new Error());
    sessions[1]?.provide("second");
    state.fail("first", new Error());
    sessions[0]?.fail(new Error());
    assert.deepEqual([state.current, sessions.length], ["second", 2]);
  });

  test("refuses callers during a pause", async () => {
    const { sessions, state, endTimers } = lead({ pauseMs: 100 });
    sessions[0]?.fail(new Error());
    await assert.rejects(state.loaded(), { code: "NOT_LEADER" });
    await endTimers();
    assert.equal(sessions.length, 2);
  });

  test("lets callers wait during a delay", async () => {
    const { sessions, state, endTimers } = lead({ delayMs: 100 });
    const failed = state.loaded();
    sessions[0]?.fail(new Error());
    const next = state.loaded();
    await assert.rejects(failed, { code: "UNAVAILABLE" });
    assert.equal(sessions.length, 1);
    await endTimers();
    sessions[1]?.provide("second");
    assert.equal(await next, "second");
  });

  for (const recovery of [{ pauseMs: 100 }, { delayMs: 100 }]) {
    test(`is not read after its close, with ${JSON.stringify(recovery)}`, async () => {
      const { sessions, state, timers } = lead(recovery);
      sessions[0]?.fail(new Error());
      state.close();
      await nextTurn();
      await assert.rejects(state.loaded(), { code: "NOT_LEADER" });
      assert.deepEqual([sessions.length, timers.size], [1, 0]);
    });
  }
});
