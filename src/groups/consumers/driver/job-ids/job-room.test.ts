import assert from "node:assert/strict";
import { test } from "node:test";
import { silentObserver } from "#base";
import { FakeClock } from "../../../../cluster/replica/testing/harness.ts";
import type { Attachments } from "../attachments.ts";
import * as driverLimits from "../limits.ts";
import type { Dependencies } from "../options.ts";
import { later, send } from "../testing/delays.ts";
import { CALLER } from "../testing/jobs.ts";
import { KEY, resultOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";
import { JobRoom } from "./job-room.ts";
import type { JobRows } from "./job-rows.ts";
import * as limits from "./limits.ts";

/** One topic's share is 14 ids. */
const FEW_IDS = { delayLimits: { ...driverLimits.delays, jobIdsMax: 16 } };

function fill(rig: Rig, topic: string) {
  const changes = Array.from({ length: 14 }, (_, at) => later("job", { jobId: `${at}` }));
  return send(rig, changes, topic, "ann");
}

test("a deleted topic gives its share of the ids back", () =>
  withRig(async (rig) => {
    await rig.failOver(FEW_IDS);
    await fill(rig, "orders");
    await assert.rejects(fill(rig, "other"), {
      details: { limit: "job_ids" },
      message: /memory-limit/,
    });
    await rig.deleteTopic("orders");
    rig.clock.advance(1_000);
    await rig.work({ topic: "other" });
    assert.equal((await fill(rig, "other")).length, 14);
  }));

test("the rows of a deleted topic displace no ended job of another topic", () =>
  withRig(async (rig) => {
    await rig.failOver(FEW_IDS);
    await fill(rig, "other");
    await rig.deleteTopic("other");
    await rig.pass(1_000);
    await fill(rig, "orders");
    await rig.report(...(await rig.lease({ maxLeases: 14 })).map((lease) => resultOf(lease)));
    await rig.pass(1_000);
    await rig.pass(1_000);
    const jobs = await rig.consumers.jobs();
    assert.equal((await jobs.stateOf(KEY, { jobId: "0" }, CALLER)).state, "finished");
  }));

/** A room that one topic fills. A review of its rows takes 5 ms, and finds no ended job. */
function fullRoom() {
  const clock = new FakeClock();
  const deps = { ...FEW_IDS, clock, observer: silentObserver, schedule: setImmediate };
  const room = new JobRoom(deps as unknown as Dependencies);
  const topic = { source: { id: 1, name: "orders" }, owner: "", exists: true };
  const seen = { reviews: 0, sweeps: 0 };
  const rows = {
    size: 14,
    idCount: 14,
    isLoaded: true,
    loaded: () => Promise.resolve(),
    account: () => undefined,
    expired: () => [],
    letters: { pending: () => undefined },
    reviews: {
      reviewOldest: () => true,
      catchUp: () => Promise.resolve(),
      sweep: () => void (seen.sweeps += 1),
      reviewFurther: () => {
        seen.reviews += 1;
        clock.ms += 5;
        return true;
      },
    },
  } as unknown as JobRows;
  room.enter(rows, topic);
  room.count(topic, 14, 14);
  return { clock, room, topic, rows, seen };
}

test("calls share a search for ended jobs, and the next search follows after a pause", async () => {
  const { clock, room, topic, rows, seen } = fullRoom();
  const reviewsAfter = async (ms: number): Promise<number> => {
    clock.advance(ms);
    await Promise.all([room.make(topic, rows, 1), room.make(topic, rows, 1)]);
    return seen.reviews;
  };
  assert.equal(await reviewsAfter(0), 1);
  assert.equal(await reviewsAfter(5 * limits.reviewPauseFactor - 1), 1);
  assert.equal(await reviewsAfter(1), 2);
});

test("a sweep's work ends with its removals, or with its topic", () => {
  const { room, topic, rows, seen } = fullRoom();
  const ends = [() => room.trim({} as Attachments), () => room.leave(rows)];
  for (const end of ends) {
    topic.exists = false;
    room.sweep();
    assert.equal(room.hasWork, false);
    topic.exists = true;
    room.sweep();
    assert.equal(room.hasWork, true);
    end();
    assert.equal(room.hasWork, false);
  }
  room.sweep();
  assert.equal(seen.sweeps, ends.length);
});

test("no row is rebuilt while the rows exceed their limit by too much", () => {
  const { room, topic, rows } = fullRoom();
  room.count(topic, limits.excessRowsMax + 1, -14);
  assert.equal(room.admitsRebuilt(topic, rows), true);
  room.count(topic, 1, 0);
  assert.equal(room.admitsRebuilt(topic, rows), false);
});
