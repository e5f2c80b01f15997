/** A new log that takes the archive's packs as its cold segments. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { TransactionRig } from "../../../../test/log/transaction-rig.ts";
import { ENTRY_TYPE, GROUPS_TOPIC, withFetches } from "#base";
import { noSideState } from "../format/control-entries.ts";
import { cursorOfMarker } from "../format/side-file.ts";
import { archived, crashesIn, newDisk, open, removeBefore } from "../testing/evicted-log.ts";
import {
  commit,
  contentOf,
  MemoryArchive,
  put,
  recordsOf,
  settle,
  valuesOf,
} from "../testing/tiered-log.ts";

test("a new log takes packs as cold segments, all or none, and then keeps its internal topics", async () => {
  const { log, source, content } = await archived(22);
  const end = log.lastIndex + 1;
  const packs = [await source.pack(log, 1, 30), await source.pack(log, 30, end)];
  const marker = await log.entries.committed.stateAt(end, noSideState);
  const disk = await newDisk();
  const joined = await open(disk, source);
  for (const crashed of await crashesIn(disk, () => joined.truncation.resetCold(packs, marker))) {
    await using again = await open(crashed, source);
    if (again.lastIndex === 0) await again.truncation.resetCold(packs, marker);
    assert.deepEqual(await contentOf(again), content);
    assert.deepEqual(await again.entries.termRuns(), await log.entries.termRuns());
    assert.equal(await again.entries.lastConfiguration(0, again.lastIndex), undefined);
  }
  await settle(joined);
  await joined.close();
  assert.deepEqual(await valuesOf(await open(disk), GROUPS_TOPIC), content[3]);
});

test("a new log without tiering fetches its last pack before it has an entry of its own", async () => {
  const { log, source, content } = await archived(22);
  const end = log.lastIndex + 1;
  const packs = [await source.pack(log, 1, 30), await source.pack(log, 30, end)];
  const marker = await log.entries.committed.stateAt(end, noSideState);
  const disk = await newDisk();
  const joined = await open(disk, source, 0);
  await joined.truncation.resetCold(packs, marker);
  const crashes = await crashesIn(disk, () => settle(joined));
  assert.equal(joined.tiering.status.coldSegments, 0);
  for (const crashed of crashes) {
    await using again = await open(crashed, source, 0);
    await settle(again);
    assert.deepEqual([again.lastIndex, await contentOf(again)], [end - 1, content]);
  }
  assert.deepEqual(await contentOf(await open(disk.kill())), content);
});

for (const [error, code] of [
  ["ENOSPC", "RESOURCE_EXHAUSTED"],
  ["EIO", "STORAGE_FAILED"],
] as const) {
  test(`${error} in any write of a new log's cold segments is ${code}`, async () => {
    const { log, source } = await archived(8);
    const end = log.lastIndex + 1;
    const packs = [await source.pack(log, 1, 10), await source.pack(log, 10, end)];
    const marker = await log.entries.committed.stateAt(end, noSideState);
    // Four files for each pack, and the list.
    for (let nth = 1; nth <= 4 * packs.length + 1; nth++) {
      const disk = await newDisk();
      const joined = await open(disk);
      disk.inject({ kind: "write", nth }, { error });
      await assert.rejects(joined.truncation.resetCold(packs, marker), {
        name: "ProglogError",
        code,
      });
      assert.equal((await open(disk.kill())).lastIndex, 0);
    }
  });
}

test("a new log that is behind the archive keeps its internal topics as soon as it has caught up", async () => {
  const { log, source, content } = await archived(22);
  const end = (source.requiredCommitIndex = log.lastIndex + 1);
  const marker = await log.entries.committed.stateAt(end, noSideState);
  const disk = await newDisk();
  const joined = await open(disk, source, 1, { clock: new ManualClock() });
  await joined.truncation.resetCold([await source.pack(log, 1, end)], marker);
  await assert.rejects(settle(joined), { code: "UNAVAILABLE" });
  assert.equal(await joined.tiering.step(), false);
  put(joined, ENTRY_TYPE.noop, new Uint8Array());
  await commit(joined);
  await settle(joined);
  await joined.close();
  assert.deepEqual(await valuesOf(await open(disk), GROUPS_TOPIC), content[3]);
});

test("a new log starts without the state before a lost first pack, and fetches the pack when it is back", async () => {
  const { log, source } = await archived();
  await removeBefore(log, source, 40);
  const end = source.entries.length + 1;
  const pack = await source.pack(log, 60, end);
  const lost = {
    start: cursorOfMarker(source.first),
    side: undefined,
    next: pack.side,
    sizeBytes: 1,
  };
  await log.retention.startAt(log.control.logStart);
  const content = await contentOf(log);
  const disk = await newDisk();
  const joined = await open(disk);
  await joined.truncation.resetCold(
    [lost, pack],
    await log.entries.committed.stateAt(end, noSideState),
  );
  for (const entry of await log.entries.read(end, { maxBytes: 5_000 })) joined.append(entry);
  await commit(joined);
  await joined.close();
  source.lost = { from: 40, to: 59 };
  const without = await open(disk, source);
  assert.equal(await without.entries.prefixMarker(), undefined);
  const texts = source.entries
    .slice(39, 59)
    .map(({ payload }) => Buffer.from(payload))
    .join();
  assert.deepEqual(
    await contentOf(without),
    content.map((values) => values.map((value) => (texts.includes(value) ? "lost" : value))),
  );
  await without.close();
  source.lost = { from: 0, to: 0 };
  assert.deepEqual(await contentOf(await open(disk, source)), content);
});

test("a transaction whose marker is in a lost pack counts as lost in the archive, which no repair ends", async () => {
  const log = await open(await newDisk());
  const rig = new TransactionRig(log);
  rig.create("a");
  rig.init("writer");
  rig.produce("writer", "a/0", 1, 1);
  await rig.commit();
  const from = log.lastIndex + 1;
  rig.end("writer", "commit");
  await rig.commit();
  const source = await MemoryArchive.of(log);
  const stateAt = (index: number) => log.entries.committed.stateAt(index, noSideState);
  const side = await stateAt(from);
  const next = await stateAt(log.lastIndex + 1);
  const lost = { start: cursorOfMarker(side), side, next, sizeBytes: 1 };
  source.lost = { from, to: log.lastIndex };
  const disk = await newDisk();
  const joined = await open(disk);
  await joined.truncation.resetCold([await source.pack(log, 1, from), lost], next);
  await joined.close();
  const records = recordsOf(await open(disk, source), "a");
  await assert.rejects(
    withFetches(() => records.readBatches(0, { maxBytes: 1, limitOffset: 1 })),
    { message: /outcome is unknown/, details: { from_offset: "0", to_offset: "1", cold: "true" } },
  );
});
