import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultDisk } from "../../../../sim/disk/index.ts";
import { Program, Server } from "../../../../test/archive/log-program.ts";
import { ONE_SEGMENT, readEach, SEGMENT } from "../../../../test/log/damage.ts";
import { DIRECTORY, openOn, prepare } from "../../../../test/log/workload.ts";
import { encodeBatch, ENTRY_TYPE, seededRandom } from "#base";
import { frameBytes } from "../format/entry.ts";
import { DEFAULT_PARTITION } from "../format/topic-entry.ts";
import { OffsetIndex, TimeIndex } from "../segment/indexes.ts";
import { segmentPath } from "../segment/segment-files.ts";

test("every read is right with an index of 0.2.0 that names an entry inside a run of emptied ones", async () => {
  const program = new Program();
  for (let count = 0; count < 300; count++) program.append(DEFAULT_PARTITION);
  program.removeBefore(DEFAULT_PARTITION, 200);
  let server = await (await Server.open({ segmentBytesMax: 60_000 })).follow(program);
  await server.clean();
  const { disk } = server;

  // The entry `index` has the offset `index − 2`. A run begins after the first entry, the feature level.
  const sizeBytes = disk.medium.bytes(segmentPath(DIRECTORY, 1, "log")).length;
  const path = segmentPath(DIRECTORY, 1, "index");
  const first = OffsetIndex.decode(disk.medium.bytes(path), 0, sizeBytes)?.row(0) ?? assert.fail();
  const offsets = new OffsetIndex(0);
  offsets.add(first);
  offsets.add({ ...first, index: 102, baseOffset: 100, position: first.position + frameBytes(4) });
  const times = new TimeIndex();
  times.add(program.timeOf(102), 100);
  for (const [extension, index] of [
    ["index", offsets],
    ["time", times],
  ] as const) {
    const file = await disk.open(segmentPath(DIRECTORY, 1, extension), "replace");
    await file.write(index.encode(sizeBytes), 0);
    await file.close();
  }

  const reads = [
    async () => (await server.log.entries.read(150, { maxBytes: 1 }))[0]?.index === 150,
    async () => (await server.log.records.offsetAtTime(program.timeOf(207))) === 205,
    async () => {
      await server.log.startAsOf(program.lastIndex);
      await program.check(server.log, server.producers, program.lastIndex);
      return true;
    },
  ];
  for (const read of reads) {
    // The first read of a process meets the row.
    server = await server.reopen();
    assert.ok(await read(), String(read));
    assert.deepEqual(server.log.repairs.damage, []);
  }
  await server.log.close();
});

test("a search by the time of the append does not skip damaged records that may be new enough", async () => {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await prepare(disk);
  let log = await openOn(disk, ONE_SEGMENT);
  for (let at = 0; at < 6; at++) {
    const value = Buffer.from(`value ${at}`);
    const payload = encodeBatch([{ value }], { nowMs: 1, baseOffset: at, leaderEpoch: 1 });
    const position = { index: at + 1, term: 1, baseOffset: at, recordCount: 1 };
    log.append({ ...position, type: ENTRY_TYPE.records, appendedAt: 10 * at, payload });
    await log.sync();
  }
  await log.close();
  const path = `${SEGMENT}.log`;
  for (const text of ["value 2", "value 5"]) {
    disk.medium.flipBit(path, 8 * Buffer.from(disk.medium.bytes(path)).indexOf(text));
  }
  log = await openOn(disk, ONE_SEGMENT);
  const found = [];
  for (const timeMs of [10, 20, 30, 40, 50]) found.push(await log.records.offsetAtTime(timeMs));
  assert.deepEqual(found, [1, 2, 2, 4, 5]);
  assert.equal((await readEach(log))[2], undefined);
  await log.close();
});
