import assert from "node:assert/strict";
import { test } from "node:test";
import * as limits from "../limits.ts";
import { CommitWindow } from "./commit-window.ts";

const MB = 1e6;

/** A backfill that always has more batches, on a pipeline with a bandwidth and a latency. Time passes in steps of 1 ms. */
class Backfill {
  readonly window = new CommitWindow();
  readonly #commits: { index: number; atMs: number }[] = [];
  #nowMs = 0;
  #busyUntilMs = 0;
  #index = 0;

  /** Returns the fraction of the bandwidth that was used, and the longest time that a batch took to commit. */
  run(ms: number, path: { bytesPerSecond: number; latencyMs: number; batchBytes?: number }) {
    const { bytesPerSecond, latencyMs, batchBytes = MB } = path;
    const { window } = this;
    const result = { used: 0, longestMs: 0, probes: 0 };
    const send = (bytes: number): void => {
      this.#busyUntilMs = Math.max(this.#busyUntilMs, this.#nowMs) + (1e3 * bytes) / bytesPerSecond;
      const atMs = this.#busyUntilMs + latencyMs;
      this.#commits.push({ index: ++this.#index, atMs });
      window.sent(this.#index, bytes, bytes, this.#nowMs);
      result.used += (1e3 * bytes) / bytesPerSecond / ms;
      result.longestMs = Math.max(result.longestMs, atMs - this.#nowMs);
    };
    for (const endMs = this.#nowMs + ms; this.#nowMs < endMs; this.#nowMs++) {
      while ((this.#commits[0]?.atMs ?? Infinity) <= this.#nowMs) {
        window.committed(this.#commits.shift()?.index ?? 0, this.#nowMs);
      }
      window.advance(this.#nowMs);
      const { roomBytes } = window;
      if (roomBytes > 0) send(batchBytes * Math.max(1, Math.floor(roomBytes / batchBytes)));
      window.heldBack(this.#nowMs);
      if (!window.isProbeDue) continue;
      send(0);
      result.probes += 1;
    }
    return result;
  }
}

const PATHS = {
  "a disk of 50 MB/s": { bytesPerSecond: 50 * MB, latencyMs: 1, longestMs: 55 },
  "small batches": { bytesPerSecond: 50 * MB, latencyMs: 1, batchBytes: 20_000, longestMs: 35 },
  "a disk of 0.3 MB/s": { bytesPerSecond: 0.3 * MB, latencyMs: 1, longestMs: 3_400 },
  "a distant follower": { bytesPerSecond: 200 * MB, latencyMs: 22, longestMs: 75 },
  "slow fsyncs": { bytesPerSecond: 5 * MB, latencyMs: 700, longestMs: 2_400 },
};

for (const [before, earlier] of Object.entries(PATHS)) {
  test(`after ${before}, the window adapts to use the bandwidth of any other path, with a short queue`, () => {
    for (const [name, path] of Object.entries(PATHS)) {
      const backfill = new Backfill();
      backfill.run(10_000, earlier);
      backfill.run(40_000, path);
      const { used, longestMs } = backfill.run(30_000, path);
      assert.ok(used > 0.9 && longestMs <= path.longestMs, `${name}: ${used}, ${longestMs} ms`);
    }
  });
}

test("the window recovers quickly from frequent slow commits", () => {
  const path = PATHS["a distant follower"];
  const backfill = new Backfill();
  backfill.run(5_000, path);
  for (let stalls = 0; stalls < 10; stalls++) {
    backfill.run(100, { ...path, latencyMs: 500 });
    backfill.run(500 + 10 * path.latencyMs, path);
    const { used } = backfill.run(1_000, path);
    assert.ok(used > 0.9, `after stall ${stalls}: ${used}`);
  }
});

test("a busy log gets at most two probes per second", () => {
  const { probes } = new Backfill().run(10_000, PATHS["a disk of 50 MB/s"]);
  assert.ok(probes > 0 && probes <= 20, String(probes));
});

test("one slow fsync of a small write changes nothing", () => {
  const window = new CommitWindow();
  let nowMs = 0;
  const commit = (bytes: number, latencyMs: number): number => {
    window.sent(nowMs, bytes, bytes, nowMs);
    window.committed(nowMs, (nowMs += latencyMs));
    return window.bytesMax;
  };
  commit(200, 1);
  assert.equal(commit(200, 500), limits.commitWindowBytesInitial);
  assert.equal(commit(MB, 54), MB / 2);
});

test("a commit that is late because the leader has waited for a CPU leaves the initial window", () => {
  const windows = [0, 150, 250, 400].map((waitedMs) => {
    let cpuWaitMs = 7_000;
    const window = new CommitWindow(() => cpuWaitMs);
    window.sent(1, 200, 200, 0);
    window.committed(1, 1);
    window.sent(2, 2 * MB, 2 * MB, 100);
    cpuWaitMs += waitedMs;
    window.advance(599);
    window.committed(2, 599);
    return window.bytesMax;
  });
  const { commitWindowBytesMin: least, commitWindowBytesInitial: initial } = limits;
  assert.deepEqual(windows, [least, least, initial, initial]);
});

test("a round that is sent just before a slow one commits does not open the window", () => {
  const window = new CommitWindow();
  window.sent(1, MB, MB, 0);
  window.sent(2, 200, 200, 499);
  window.committed(1, 500);
  assert.equal(window.bytesMax, limits.commitWindowBytesMin);
  window.committed(2, 502);
  assert.equal(window.bytesMax, limits.commitWindowBytesMin);
});

test("a round that is sent between two commits of one fsync does not open the window", () => {
  const window = new CommitWindow();
  window.sent(1, MB, MB, 0);
  window.sent(2, MB, MB, 0);
  window.committed(1, 1_000);
  window.sent(3, 200, 200, 1_000);
  window.committed(2, 1_001);
  assert.equal(window.bytesMax, limits.commitWindowBytesMin);
  window.committed(3, 1_003);
  assert.equal(window.bytesMax, limits.commitWindowBytesMin);
});

test("small rounds that share an fsync with a large one do not raise the base latency", () => {
  // The large round commits with the small one, or its first part does, or it commits a moment later.
  for (const firstCommit of [2, 1, 0]) {
    const window = new CommitWindow();
    window.sent(1, 200, 200, 0);
    window.committed(1, 1);
    for (const index of [100, 200, 300]) {
      const nowMs = 10 * index;
      window.sent(index, 200, 200, nowMs);
      window.sent(index + 2, MB, MB, nowMs, [{ lastIndex: index + 1, dataBytes: MB / 2 }]);
      window.committed(index + firstCommit, nowMs + 500);
      window.committed(index + 2, nowMs + 500);
      assert.equal(window.bytesMax, limits.commitWindowBytesMin);
    }
  }
});

/** A window whose only sample was spoiled, and which has then sent a probe with the index 6. */
function withLoneProbe() {
  const window = new CommitWindow();
  const dueMs = limits.commitProbeMsMin;
  window.sent(1, 200, 200, 0);
  window.sent(2, MB, MB, 0);
  window.committed(2, 100);
  window.sent(3, 200, 200, dueMs - 100);
  window.sent(4, MB, MB, dueMs - 100);
  window.committed(4, dueMs);
  window.heldBack(dueMs);
  assert.ok(window.isProbeDue, "spoiled samples must not postpone the probe");
  window.sent(6, 0, 0, dueMs);
  return window;
}

test("after a spoiled sample, data waits for the commit of one probe, however long it takes", () => {
  const window = withLoneProbe();
  window.committed(5, 1_000);
  window.heldBack(10_000);
  assert.deepEqual([window.roomBytes, window.isProbeDue], [0, false]);
  window.committed(6, 10_000);
  assert.ok(window.roomBytes > 0);
  window.heldBack(1e6);
  assert.ok(window.isProbeDue);
  window.sent(7, 0, 0, 1e6);
  assert.ok(window.roomBytes > 0, "data follows the next probe immediately");
});

test("a probe that is lost with the leadership does not keep the window closed", () => {
  const window = withLoneProbe();
  window.clear();
  assert.ok(window.roomBytes > 0);
});

test("each committed part of a round makes room once", () => {
  const window = new CommitWindow();
  const parts = [1, 2].map((lastIndex) => ({ lastIndex, dataBytes: 300_000 }));
  window.sent(3, MB, MB, 0, parts);
  const uncommitted = [1, 1, 2, 3].map((index) => {
    window.committed(index, 25);
    return window.bytesMax - window.roomBytes;
  });
  assert.deepEqual(uncommitted, [700_000, 700_000, 400_000, 0]);
});

test("uncommitted control entries do not keep the window closed for a probe", () => {
  const window = new CommitWindow();
  window.sent(1, MB, 0, 0);
  window.heldBack(0);
  assert.deepEqual([window.roomBytes, window.isProbeDue], [0, true]);
  window.sent(2, 0, 0, 0);
  assert.ok(window.roomBytes > 0);
});

test("after a loss of leadership, the uncommitted rounds no longer count", () => {
  const window = new CommitWindow();
  window.sent(1, MB, MB, 0);
  window.heldBack(0);
  assert.equal(window.roomBytes, 0);
  window.clear();
  assert.deepEqual([window.roomBytes, window.isProbeDue], [limits.commitWindowBytesInitial, false]);
  // The next term reuses the index. Its round is measured as if it were the first.
  for (const each of [window, new CommitWindow()]) {
    each.sent(1, MB, MB, 1_000);
    each.committed(1, 1_100);
    const expected = (MB * limits.commitQueueMs) / 100;
    assert.deepEqual([each.bytesMax, each.roomBytes], [expected, expected]);
  }
});

test("the measured window outlasts a loss of leadership", () => {
  const window = new CommitWindow();
  window.sent(1, MB, MB, 0);
  window.committed(1, 1_000);
  window.clear();
  assert.equal(window.roomBytes, limits.commitWindowBytesMin);
});
