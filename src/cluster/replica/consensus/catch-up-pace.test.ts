import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { FakeClock } from "../testing/harness.ts";
import { CatchUpPace } from "./catch-up-pace.ts";

/** At 100 bytes per second, a byte takes ten milliseconds. */
const BYTES_PER_SECOND = 100;
/** All entries are committed. */
const AT_REST = { commitIndex: 1_000, lastIndex: 1_000 };

function paced(bytesPerSecond = BYTES_PER_SECOND): { clock: FakeClock; pace: CatchUpPace } {
  const clock = new FakeClock();
  return { clock, pace: new CatchUpPace(clock, bytesPerSecond) };
}

describe("the read rate for followers that catch up", () => {
  test("a pause follows each piece, proportional to its bytes", () => {
    const { clock, pace } = paced();
    assert.equal(pace.pauseMs(1, AT_REST), 0);
    pace.read(50);
    assert.equal(pace.pauseMs(2, AT_REST), 500);
    clock.advance(200);
    assert.equal(pace.pauseMs(2, AT_REST), 300);
    clock.advance(300);
    assert.equal(pace.pauseMs(2, AT_REST), 0);
  });

  test("time without a lagging follower is not credited", () => {
    const { clock, pace } = paced();
    clock.advance(60_000);
    pace.read(50);
    assert.equal(pace.pauseMs(2, AT_REST), 500);
  });

  test("two followers share the pauses, so each reads as fast as one alone", () => {
    const { clock, pace } = paced();
    pace.read(50);
    pace.read(50);
    assert.equal(pace.pauseMs(2, AT_REST), 500);
    clock.advance(500);
    pace.read(50);
    clock.advance(10);
    pace.read(50);
    assert.equal(pace.pauseMs(3, AT_REST), 490);
  });

  test("bytes that the log grows by are subtracted twice, so that a follower catches up with any writer", () => {
    const { pace } = paced();
    pace.grew(10);
    pace.read(50);
    assert.equal(pace.pauseMs(2, AT_REST), 300);
    pace.grew(25);
    pace.read(50);
    assert.equal(pace.pauseMs(2, AT_REST), 0);
  });

  test("uncommitted entries are read without a pause", () => {
    const { pace } = paced();
    pace.read(50);
    assert.equal(pace.pauseMs(11, { commitIndex: 10, lastIndex: 20 }), 0);
  });

  test("there is no pause while entries are pending and the commit index does not move", () => {
    const { clock, pace } = paced();
    const pauseAt = (afterMs: number, commitIndex: number): number => {
      clock.advance(afterMs);
      return pace.pauseMs(2, { commitIndex, lastIndex: 20 });
    };
    pace.read(100);
    assert.equal(pauseAt(0, 10), 1_000);
    assert.equal(pauseAt(50, 10), 950, "the commit may still be in progress");
    assert.equal(pauseAt(50, 10), 0, "the commit index does not move");
    assert.equal(pauseAt(50, 15), 850, "the commit index moves again");
    assert.equal(pauseAt(50, 20), 800);
    assert.equal(pauseAt(200, 20), 600, "no entries are pending");
  });

  test("with rate 0, there is no pause", () => {
    const { pace } = paced(0);
    pace.read(1_000_000);
    assert.equal(pace.pauseMs(2, AT_REST), 0);
  });
});
