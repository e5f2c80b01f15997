import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { ProglogError } from "#base";
import type { AppendOptions, Clock } from "#base";
import * as limits from "../limits.ts";
import { LeaderWait } from "./leader-wait.ts";
import type { LeaderView } from "./leader-wait.ts";

const ONE = { name: "one", replicaId: 1 };
const TWO = { name: "two", replicaId: 2 };
const settled = (): Promise<void> => new Promise((resolve) => void setImmediate(resolve));

class View implements LeaderView {
  readonly consensus = { timeoutMs: 250 };
  decides = false;
  leader: LeaderView["leader"] = ONE;
  readonly listeners = new Set<() => void>();
  onChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }
  become(leader: LeaderView["leader"], decides = false): void {
    this.leader = leader;
    this.decides = decides;
    for (const listener of this.listeners) listener();
  }
}

/** A clock that the test advances, with one timer at a time. */
class TestClock implements Clock {
  #nowMs = 0;
  #timers: { readonly atMs: number; readonly callback: () => void }[] = [];
  now = (): number => this.#nowMs;
  monotonic = (): number => this.#nowMs;
  after(ms: number, callback: () => void): () => void {
    const timer = { atMs: this.#nowMs + ms, callback };
    this.#timers.push(timer);
    return () => void (this.#timers = this.#timers.filter((other) => other !== timer));
  }
  pass(ms: number): void {
    this.#nowMs += ms;
    for (const { atMs, callback } of [...this.#timers]) if (atMs <= this.#nowMs) callback();
  }
  get timers(): number {
    return this.#timers.length;
  }
}

/** Runs an attempt and its retries. */
function run<T>(wait: LeaderWait, attempt: () => Promise<T>, options: AppendOptions): Promise<T> {
  const seen = wait.changes;
  return attempt().catch((error: unknown) => wait.again(error, seen, attempt, options));
}

function notLeader(): ProglogError {
  return new ProglogError("NOT_LEADER", "this server is not the leader", { notAppended: true });
}

/** An append whose attempts end as the test specifies. */
class Attempts {
  count = 0;
  #ends: readonly (number | ProglogError)[];
  constructor(...ends: readonly (number | ProglogError)[]) {
    this.#ends = ends;
  }
  readonly next = async (): Promise<number> => {
    await Promise.resolve();
    const end = this.#ends[this.count++];
    if (end instanceof ProglogError) throw end;
    return end ?? assert.fail("unexpected attempt");
  };
}

const codeOf = (answer: Promise<unknown>): Promise<string> =>
  answer.then(
    () => "ok",
    (error: unknown) => (error instanceof ProglogError ? error.code : String(error)),
  );

describe("an append during an election", () => {
  const begun = () => {
    const view = new View();
    const clock = new TestClock();
    return { view, clock, wait: new LeaderWait(view, clock) };
  };

  test("is retried on the new leader as soon as it is known", async () => {
    const { view, clock, wait } = begun();
    const attempts = new Attempts(notLeader(), notLeader(), 7);
    const answer = run(wait, attempts.next, {});
    await settled();
    view.become(undefined);
    await settled();
    assert.equal(attempts.count, 1, "no leader is known yet");
    view.become(TWO);
    await settled();
    assert.equal(attempts.count, 2);
    view.become(undefined, true);
    assert.equal(await answer, 7);
    assert.deepEqual([clock.timers, view.listeners.size], [0, 1]);
  });

  test("is retried at once if the leader changed during the attempt", async () => {
    const { view, wait } = begun();
    const attempts = new Attempts(notLeader(), 7);
    const answer = run(wait, attempts.next, {});
    view.become(TWO);
    assert.equal(await answer, 7);
  });

  test("fails with `NOT_LEADER` after the timeout or an abort", async () => {
    const { clock, wait } = begun();
    const late = codeOf(run(wait, new Attempts(notLeader()).next, {}));
    const given = new AbortController();
    const { signal } = given;
    const abandoned = codeOf(run(wait, new Attempts(notLeader()).next, { signal }));
    await settled();
    given.abort();
    assert.equal(await abandoned, "NOT_LEADER");
    clock.pass(limits.leaderWaitMs);
    assert.equal(await late, "NOT_LEADER");
    assert.equal(clock.timers, 0);
  });

  test("waits longer while the election timeout is longer", async () => {
    const { view, clock, wait } = begun();
    view.consensus.timeoutMs = 8_000;
    const answer = run(wait, new Attempts(notLeader(), 7).next, {});
    await settled();
    clock.pass(10_000);
    view.become(TWO);
    assert.equal(await answer, 7);
  });

  test("has one timeout in total, however often the leader changes", async () => {
    const { view, clock, wait } = begun();
    const attempts = new Attempts(notLeader(), notLeader());
    const answer = codeOf(run(wait, attempts.next, {}));
    await settled();
    clock.pass(limits.leaderWaitMs - 1);
    view.become(TWO);
    await settled();
    clock.pass(1);
    assert.equal(await answer, "NOT_LEADER");
    assert.equal(attempts.count, 2);
  });

  test("is not retried if it may be in the log, or belongs to a stream", async () => {
    const { view, wait } = begun();
    const unknown = new ProglogError("NOT_LEADER", "perhaps");
    const open = codeOf(run(wait, new Attempts(unknown).next, {}));
    const lost = codeOf(run(wait, new Attempts(new ProglogError("UNAVAILABLE", "lost")).next, {}));
    const streamed = codeOf(run(wait, new Attempts(notLeader()).next, { stream: {} }));
    view.become(TWO);
    assert.deepEqual(await Promise.all([open, lost, streamed]), [
      "NOT_LEADER",
      "UNAVAILABLE",
      "NOT_LEADER",
    ]);
  });
});
