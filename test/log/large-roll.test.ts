import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { FaultDisk } from "../../sim/disk/index.ts";
import { seededRandom } from "../../src/base/index.ts";
import { decodeSide } from "../../src/storage/log/format/side-file.ts";
import { encodeTopicChange, ENTRY_TYPE } from "../../src/storage/log/index.ts";
import * as limits from "../../src/storage/log/limits.ts";
import { segmentPath } from "../../src/storage/log/segment/segment-files.ts";
import { topicsIn } from "../../src/storage/log/topics/log-state.ts";
import {
  appendBatch,
  appendToTopic,
  createTopic,
  DIRECTORY,
  openOn,
  prepare,
  put,
} from "./workload.ts";

test("a large side file has the state before its segment, although entries arrive while it is encoded", async () => {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await prepare(disk);
  const segmentBytesMax = 4 * limits.sideBytesPerTurn;
  const log = await openOn(disk, { segmentBytesMax });
  const ids: number[] = [];
  while (log.topics.encodedBytes < 3 * limits.sideBytesPerTurn) {
    ids.push(createTopic(log, String(ids.length).padEnd(240, "x")).topicId);
  }
  const changeTopics = (): void => {
    appendToTopic(log);
    put(log, ENTRY_TYPE.topic, encodeTopicChange({ kind: "delete", topicId: ids.pop() as number }));
  };
  changeTopics();
  await log.sync();
  const hasRolled = (): boolean => log.entries.segmentCount > 1;
  assert.ok(!hasRolled());

  const expected = log.topics.encode();
  const firstIndex = log.lastIndex + 1;
  appendBatch(log, ["x".repeat(segmentBytesMax / 2)]);
  const synced = log.sync();
  let turns = 0;
  for (; !hasRolled() && turns < 1_000; turns++) {
    changeTopics();
    await nextTurn();
  }
  await synced;
  assert.ok(turns >= 3, `the roll took ${turns} turns`);
  const side = decodeSide(disk.medium.bytes(segmentPath(DIRECTORY, firstIndex, "side")));
  assert.ok(Buffer.from(expected).equals(topicsIn(side?.state ?? assert.fail())));
  await log.close();
});
