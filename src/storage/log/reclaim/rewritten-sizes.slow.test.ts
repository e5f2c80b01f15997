/** A sort or a rewrite shortens a file by more than the records that it drops. That must hide no removed records. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { ENTRY_TYPE, SORTED_LEVEL } from "#base";
import type { FaultDisk } from "../../../../sim/disk/index.ts";
import { isSortedSegment } from "../../../../sim/replica/sorted-chunks.ts";
import { newLog, reopen } from "../../../../test/log/sparse-rig.ts";
import { type Place, TransactionRig } from "../../../../test/log/transaction-rig.ts";
import { DIRECTORY } from "../../../../test/log/workload.ts";
import { encodeTopicChange } from "../format/topic-entry.ts";

const OPTIONS = { segmentBytesMax: 200_000, sortedChunkBytes: 200_000, freeBytesMin: 200_000 };
const PATH = `${DIRECTORY}/${"1".padStart(20, "0")}.log`;

/** Fills one segment with a write for each record, so that a fifth of it consists of fences. */
async function filled(places: readonly Place[]) {
  const { disk, log } = await newLog(OPTIONS);
  const rig = new TransactionRig(log);
  rig.put(ENTRY_TYPE.featureLevel, Uint8Array.of(SORTED_LEVEL, 0, 0, 0));
  for (const topic of new Set(places.map((place) => place.split("/")[0] ?? ""))) {
    rig.create(topic, 4);
  }
  for (let at = 0; log.entries.segmentCount < 2; at++) {
    rig.produce(undefined, places[at % places.length] ?? assert.fail(), 1, 100);
    await rig.commit();
  }
  return { disk, rig };
}

async function remove(rig: TransactionRig, name: string): Promise<void> {
  const { topicId } = rig.at(`${name}/0`);
  rig.put(ENTRY_TYPE.topic, encodeTopicChange({ kind: "delete", topicId }));
  await rig.commit();
}

async function restart(rig: TransactionRig, disk: FaultDisk): Promise<void> {
  await rig.log.close();
  const log = await reopen(rig, disk, OPTIONS);
  log.setCommitIndex(log.lastIndex);
}

async function reclaimOnFullDisk(rig: TransactionRig, disk: FaultDisk): Promise<void> {
  const { medium } = disk;
  const sizes = medium.names(DIRECTORY).map((name) => medium.bytes(`${DIRECTORY}/${name}`).length);
  disk.capacityBytes = sizes.reduce((sum, bytes) => sum + bytes, 1.8 * OPTIONS.freeBytesMin);
  await restart(rig, disk);
  await rig.log.retention.reclaim.run();
}

describe("after a restart, the space of a deleted topic is freed", () => {
  test("in a sorted segment, once the disk is nearly full", async () => {
    const { disk, rig } = await filled(["a/0", "a/1", "a/2", "a/3", "debug/0"]);
    await rig.log.retention.reclaim.run();
    assert.ok(isSortedSegment(disk.medium.bytes(PATH)));
    assert.equal(rig.log.retention.reclaimStatus.reclaimedBytes, 0);
    await remove(rig, "debug");
    await restart(rig, disk);
    await rig.log.retention.reclaim.run();
    const { reclaimableBytes } = rig.log.retention.reclaimStatus;
    const sizeBytes = disk.medium.bytes(PATH).length;
    assert.ok(reclaimableBytes > sizeBytes / 6, `${reclaimableBytes} of ${sizeBytes} bytes`);
    await reclaimOnFullDisk(rig, disk);
    assert.ok(disk.medium.bytes(PATH).length < 0.93 * sizeBytes);
    await rig.log.close();
  });

  test("in a segment whose rewrite has saved many entry headers", async () => {
    const { disk, log } = await newLog(OPTIONS);
    const rig = new TransactionRig(log);
    for (const topic of ["tiny", "debug", "kept"]) rig.create(topic);
    rig.produce(undefined, "debug/0", 1, 20_000);
    rig.produce(undefined, "kept/0", 1, 20_000);
    while (log.entries.segmentCount < 2) {
      for (let left = 20; left > 0; left--) rig.produce(undefined, "tiny/0", 1, 1);
      await rig.commit();
    }
    await remove(rig, "tiny");
    await log.retention.reclaim.run();
    const sizeBytes = disk.medium.bytes(PATH).length;
    assert.ok(sizeBytes < 60_000, `the rewrite left ${sizeBytes} bytes`);
    await remove(rig, "debug");
    await restart(rig, disk);
    let closing: Promise<void> | undefined;
    disk.onCall = ({ kind, path }) => {
      if (kind === "read" && path === PATH) closing ??= rig.log.close();
    };
    await rig.log.retention.reclaim.run();
    disk.onCall = undefined;
    await (closing ?? assert.fail("the log was not closed during the measurement"));
    await restart(rig, disk);
    await rig.log.retention.reclaim.run();
    assert.ok(disk.medium.bytes(PATH).length < sizeBytes - 19_000);
    await rig.log.close();
  });
});
