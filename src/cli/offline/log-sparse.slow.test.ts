/** A data directory with sparse segments, without a server. */
import assert from "node:assert/strict";
import { copyFileSync, cpSync, readdirSync, renameSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import {
  addTraffic,
  catchUp,
  pieceOf,
  rigOf,
  SEGMENT_BYTES,
} from "../../../test/log/sparse-rig.ts";
import { makeFolder } from "../../../test/support/program.ts";
import { runCli } from "../../../test/support/server.ts";
import { openDataLog } from "#agent";
import { BASE_LEVEL, encodeBatch, ENTRY_TYPE, SPARSE_LEVEL } from "#base";
import { openLog } from "#clients/embedded";
import type { EmbeddedLog } from "#clients/embedded";
import { cursorOfMarker, encodeLogStart, skipBetween } from "#storage/log";

type Json = Record<string, unknown>;

const OPTIONS = { segmentBytesMax: SEGMENT_BYTES, freeBytesMin: 0, fsync: false };
const SETTINGS = {
  nodeName: "b",
  clusterName: "c",
  fsync: "always",
  segmentBytes: SEGMENT_BYTES,
  scrubBytesPerSecond: 0,
} as const;

/** `kept` has two readable records, and `default` has the second of two. `before` is a copy from before the merge. */
async function makeLog(t: TestContext) {
  const dataDir = join(makeFolder(t), "data");
  const before = join(makeFolder(t), "before");
  await using log = await openLog(dataDir, { ...OPTIONS, reclaimBytesPerSecond: 0 });
  const rig = rigOf(log.storage, BASE_LEVEL);
  await log.append([{ value: "removed" }]);
  await log.append([{ value: "plain" }]);
  await addTraffic(rig, 30);
  await rig.log.saveHardState({ ...rig.log.hardState, term: rig.term });
  await log.truncateFront(1);
  await rig.commit();
  cpSync(logsOf(dataDir), before, { recursive: true });
  await log.reclaim();
  return { dataDir, before };
}

const logsOf = (dataDir: string): string => join(dataDir, "logs", "default");

async function run(...args: string[]): Promise<Json[]> {
  const { code, stdout, stderr } = await runCli(["log", ...args]);
  assert.equal(code, 0, stdout + stderr);
  return stdout.split("\n").flatMap((line) => (line === "" ? [] : [JSON.parse(line) as Json]));
}

async function checkCommands(dataDir: string): Promise<void> {
  const [verdict] = await run("verify", dataDir, "--json");
  assert.deepEqual([verdict?.["segment_count"], verdict?.["topic_gaps"]], [3, []]);
  const offsets = async (topic: string): Promise<unknown[]> =>
    (await run("export", dataDir, "--topic", topic)).map(({ offset }) => offset);
  assert.deepEqual([await offsets("default"), await offsets("kept")], [[1], [0, 3]]);
}

test("dump prints each skip once and names the topics, and verify and export pass over it", async (t) => {
  const { dataDir } = await makeLog(t);
  await checkCommands(dataDir);
  const entries = await run("dump", dataDir);
  let next = 1;
  for (const entry of entries) {
    assert.equal(entry["index"], next);
    next = Number(entry["next_index"] ?? next + 1);
  }
  assert.equal(entries[0]?.["type"], "skip");
  const parts = entries.flatMap((entry) => (entry["parts"] ?? []) as Json[]);
  assert.deepEqual(new Set(parts.map(({ topic }) => topic)), new Set(["kept", "busy"]));
  const ends = entries.filter(({ change }) => change === "end");
  assert.deepEqual(
    ends.map((end) => end["transactional_id"]),
    ["writer", "writer"],
  );
});

test("the commands complete an interrupted merge in memory, and change no file", async (t) => {
  const { dataDir, before } = await makeLog(t);
  const folder = logsOf(dataDir);
  const [first = "", end = ""] = readdirSync(folder)
    .filter((name) => name.endsWith(".log"))
    .sort()
    .map((name) => name.slice(0, -4));
  renameSync(join(folder, `${first}.log`), join(folder, `${first}-${end}.merge`));
  renameSync(join(folder, `${end}.side`), join(folder, `${end}.side.1-${Number(end)}.tmp`));
  for (const name of readdirSync(before).filter((each) => each < end || each === `${end}.side`)) {
    copyFileSync(join(before, name), join(folder, name));
  }
  const names = readdirSync(folder);
  await checkCommands(dataDir);
  assert.deepEqual(readdirSync(folder), names);
});

test("verify takes no record for lost whose removal a follower has yet to get, or that was given up", async (t) => {
  await using source = await openLog((await makeLog(t)).dataDir, OPTIONS);
  const from = source.storage;
  const marker = (await from.entries.markerAfter(1)) ?? assert.fail();
  const verdicts: string[] = [];
  for (const isLost of [false, true]) {
    const dataDir = join(makeFolder(t), "data");
    const follower = await openLog(dataDir, OPTIONS);
    const log = follower.storage;
    const piece = isLost
      ? await log.truncation.beginSparseSnapshot(1)
      : ((await pieceOf(from, log, 1)) ?? assert.fail());
    if (isLost) {
      await piece.write([
        skipBetween(piece.cursor, cursorOfMarker(marker), { requiredCommitIndex: 1, isLost }),
      ]);
      await piece.finish(marker);
    }
    await log.truncation.installSparseSnapshot(piece).finally(() => piece.drop());
    await follower.close();
    const { code, stdout } = await runCli(["log", "verify", dataDir]);
    assert.equal(code, 0, stdout);
    verdicts.push(stdout);
  }
  assert.doesNotMatch(verdicts[0] ?? "", /are lost|given up/);
  assert.match(verdicts[1] ?? "", /^topic default, partition 0: offsets 0 to 1 were given up$/m);
  assert.match(verdicts[1] ?? "", /^topic kept, partition 0: offsets 0 to \d+ were given up$/m);
});

for (const [what, level, fate] of [
  ["skips", SPARSE_LEVEL, "were given up"],
  ["emptied entries", SPARSE_LEVEL - 1, "are missing"],
] as const) {
  test(`verify and recover name the gaps of a follower that has ${what}, and not yet their removal`, async (t) => {
    await using leader = await openLog(join(makeFolder(t), "data"), OPTIONS);
    const source = leader.storage;
    const rig = rigOf(source, level);
    // The rig writes every entry, because an append through `leader` would raise the feature level.
    for (let baseOffset = 0; baseOffset < 3; baseOffset++) {
      const batch = encodeBatch([{ value: Buffer.from("removed") }], {
        nowMs: 1,
        baseOffset,
        leaderEpoch: 1,
      });
      rig.put(ENTRY_TYPE.records, batch);
    }
    rig.produce(undefined, "kept/0");
    for (let n = 0; n < 5; n++) rig.produce(undefined, "busy/0", 1, 500);
    for (let n = 0; n < 40; n++) rig.produce(undefined, "kept/0", 1, 1_000);
    const lastIndex = source.lastIndex;
    for (let n = 0; n < 20; n++) rig.produce(undefined, "kept/0", 1, 1_000);
    rig.removeBefore("busy/0", 5);
    const start = source.retention.logStartAt(3);
    rig.put(ENTRY_TYPE.logStart, encodeLogStart(start, source.control.featureLevel));
    await rig.commit();
    await source.retention.startAt(start);
    await source.retention.reclaim.run();
    assert.equal(source.entries.isSparseAt(1), level === SPARSE_LEVEL);

    const dataDir = join(makeFolder(t), "data");
    {
      await using data = await openDataLog({ ...SETTINGS, dataDir }, { offline: true });
      await data.directory.leaveCluster();
      const { log } = data;
      await catchUp(source, log, { lastIndex });
      assert.equal(log.topics.named("busy")?.partitions[0]?.lowestOffset, 0);
    }
    const gapsIn = async (...args: string[]): Promise<string[]> => {
      const { code, stdout, stderr } = await runCli(args);
      assert.equal(code, 0, stdout + stderr);
      return [...stdout.matchAll(/^topic \w+, partition 0: [^:\n]+/gm)]
        .map(([line]) => line)
        .sort();
    };
    const gaps = (end: string): string[] => [
      `topic busy, partition 0: offsets 0 to 4 ${end}`,
      `topic default, partition 0: offsets 0 to 2 ${end}`,
    ];
    assert.deepEqual(await gapsIn("log", "verify", dataDir), gaps("are missing"));
    assert.deepEqual(await gapsIn("cluster", "recover", dataDir, "--yes"), gaps(fate));
    assert.deepEqual(await gapsIn("log", "verify", dataDir), gaps(fate));
  });
}

async function offsetsIn(log: EmbeddedLog, topic: string): Promise<number[]> {
  const offsets = [];
  for await (const { offset } of log.topic(topic).records()) offsets.push(offset);
  return offsets;
}

test("openLog reads sparse segments, does not truncate them, and merges nothing that it can truncate", async (t) => {
  await using log = await openLog((await makeLog(t)).dataDir, OPTIONS);
  assert.deepEqual([await offsetsIn(log, "default"), await offsetsIn(log, "kept")], [[1], [0, 3]]);
  await assert.rejects(log.truncateBack(1), { code: "CONFIGURATION", message: /committed/ });

  await log.append([{ value: "taken back" }]);
  for (let n = 0; n < 60; n++) await log.topic("busy").append([{ value: "x".repeat(500) }]);
  await log.deleteTopic("busy");
  await log.reclaim();
  await log.truncateBack(2);
  assert.deepEqual([await offsetsIn(log, "default"), await offsetsIn(log, "kept")], [[1], [0, 3]]);
});
