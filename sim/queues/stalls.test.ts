import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeBatch } from "../../src/base/index.ts";
import { Play } from "../harness/index.ts";
import { ReplicaCluster } from "../replica/cluster.ts";
import { QUIET, World } from "../world/index.ts";
import { limitDisks, STALL_SIZES } from "./stalls.ts";

const RECORDS = 8;
const RECORD_BYTES = 24 * 1024;
const ROOM_BYTES = STALL_SIZES.freeBytesMin;

test("a slow follower does not spend a limited disk's room on earlier appends", async () => {
  const world = new World(1);
  const cluster = new ReplicaCluster(world, 3, {
    ...QUIET,
    segmentBytesMax: STALL_SIZES.segmentBytesMax,
  });
  const play = new Play(cluster);
  await play.until("all members agree", () => cluster.hasConverged());
  const leader = cluster.leader() ?? assert.fail();
  const slow = cluster.members().find((machine) => machine !== leader) ?? assert.fail();
  const isBehind = (): boolean => slow.log?.entries.syncedIndex !== leader.log?.lastIndex;
  slow.throttleDisk(4 * RECORD_BYTES);
  for (let at = 0; at < RECORDS; at++) {
    const batch = encodeBatch([{ value: Buffer.alloc(RECORD_BYTES) }], {
      nowMs: world.clock().now(),
    });
    const appended = new Promise((resolve) => {
      leader.run(() => resolve(leader.replica?.appends.appendBatch(batch, {})), true);
    });
    assert.ok(await play.answer(appended));
  }
  assert.ok(isBehind(), "the appends are acknowledged without the slow follower");

  await limitDisks(play, [slow], ROOM_BYTES);
  await play.until("the follower catches up", () => !isBehind());
  assert.deepEqual(play.violations, []);
  assert.equal(slow.disk.capacityBytes - slow.disk.usedBytes, ROOM_BYTES);
});
