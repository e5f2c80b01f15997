/** Pages of the active segment that the disk cannot read (`EIO`), at any position. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { seededRandom } from "../../src/base/index.ts";
import type { Log } from "../../src/storage/log/index.ts";
import { FaultDisk } from "../../sim/disk/index.ts";
import { PAGE_BYTES } from "../../sim/disk/pages.ts";
import { ONE_SEGMENT, readEach, SEGMENT } from "./damage.ts";
import { appendBatch, DIRECTORY, openOn, prepare } from "./workload.ts";

const FILE = `${SEGMENT}.log`;
const PAGES = 6;

interface Killed {
  readonly disk: FaultDisk;
  readonly values: readonly string[];
}

/**
 * A segment of several pages after its process was killed. `withOthers`: the cluster has three
 * voters.
 */
async function killed(withOthers: boolean): Promise<Killed> {
  const disk = new FaultDisk({ random: seededRandom(5) });
  await prepare(disk);
  const log = await openOn(disk, ONE_SEGMENT);
  const { configuration } = log.hardState;
  const voters = [1, 2, 3].map((replicaId) => ({ replicaId, name: `r${replicaId}` }));
  if (withOthers) {
    await log.saveHardState({ ...log.hardState, configuration: { ...configuration, voters } });
  }
  const values: string[] = [];
  while (log.entries.sizeBytes < PAGES * PAGE_BYTES - 1_000) {
    values.push(`${values.length} ${"x".repeat(values.length % 300)}`);
    appendBatch(log, values.slice(-1));
    await log.sync();
  }
  return { disk: disk.kill("none"), values };
}

/** Makes a page of the segment unreadable. */
function breakPage(disk: FaultDisk, page: number): void {
  const touching = page * PAGE_BYTES + PAGE_BYTES / 2;
  disk.inject({ kind: "read", path: FILE, touching, always: true }, { error: "EIO" });
}

async function goesOn(log: Log, found: readonly (string | undefined)[]): Promise<void> {
  appendBatch(log, ["after it"]);
  await log.sync();
  assert.deepEqual(await readEach(log), [...found, "after it"]);
}

describe("an unreadable page", () => {
  for (const withOthers of [false, true]) {
    const whose = withOthers ? "of one of three voters" : "of the only voter";
    test(`in the middle of the log ${whose} loses only the records in it`, async () => {
      const from = await killed(withOthers);
      for (let page = 0; page < PAGES - 1; page++) {
        const disk = from.disk.clone();
        breakPage(disk, page);
        const log = await openOn(disk, ONE_SEGMENT);
        const found = await readEach(log);
        assert.equal(found.length, from.values.length, `page ${page}: nothing is truncated`);
        const lost = found.filter((value) => value === undefined).length;
        assert.ok(lost > 0 && lost < from.values.length / 2, `page ${page}: ${lost} are lost`);
        for (const [offset, value] of found.entries()) {
          if (value !== undefined) assert.equal(value, from.values[offset]);
        }
        assert.equal(log.repairs.damage.length, 1);
        await goesOn(log, found);
      }
    });
  }

  test("at the end of the log of the only voter prevents the start, and nothing is truncated", async () => {
    const { disk, values } = await killed(false);
    const broken = disk.clone();
    breakPage(broken, PAGES - 1);
    await assert.rejects(openOn(broken, ONE_SEGMENT), { code: "STORAGE_FAILED" });
    // The page may become readable again.
    const log = await openOn(broken.kill("none"), ONE_SEGMENT);
    assert.deepEqual(await readEach(log), values);
  });

  test("at the end of the log of one of several voters marks the log as damaged before the truncation, durably", async () => {
    const { disk, values } = await killed(true);
    breakPage(disk, PAGES - 1);
    const calls = disk.callCount;
    const log = await openOn(disk, ONE_SEGMENT);
    const made = disk.calls
      .filter(({ number }) => number > calls)
      .map(({ kind, path }) => `${kind} ${path.split("/").at(-1) ?? ""}`);
    const cut = made.findIndex((call) => call.startsWith("truncate"));
    const saved = made.indexOf("sync raft.state");
    assert.ok(saved >= 0 && saved < cut, made.join(", "));
    assert.equal(log.hardState.damaged, true);
    assert.equal(log.repairs.recovery.tailLost, true);
    const found = await readEach(log);
    assert.ok(found.length > 0 && found.length < values.length);
    assert.deepEqual(found, values.slice(0, found.length));
    await goesOn(log, found);
    // The log stays damaged until the other voters have repaired it.
    const next = await openOn(disk.kill("none"), ONE_SEGMENT);
    assert.equal(next.hardState.damaged, true);
    assert.equal(next.repairs.recovery.tailLost, false);
  });

  test("that is readable again a moment later has no effect", async () => {
    const { disk, values } = await killed(false);
    disk.inject({ kind: "read", path: FILE, touching: PAGE_BYTES + 9 }, { error: "EIO" });
    const log = await openOn(disk, ONE_SEGMENT);
    assert.deepEqual(await readEach(log), values);
    assert.equal(log.repairs.damage.length, 0);
  });
});

describe("an unreadable auxiliary file", () => {
  for (const extension of ["index", "time", "side"] as const) {
    test(`.${extension}: the file is rebuilt, and no record is lost`, async () => {
      const disk = new FaultDisk({ random: seededRandom(5) });
      await prepare(disk);
      const log = await openOn(disk);
      const values = Array.from({ length: 40 }, (_, i) => `${i} ${"x".repeat(100)}`);
      for (const value of values) {
        appendBatch(log, [value]);
        await log.sync();
      }
      assert.ok(log.entries.segmentCount > 2);
      await log.close();
      const names = disk.medium.names(DIRECTORY).filter((name) => name.endsWith(`.${extension}`));
      for (const name of names) {
        const broken = disk.clone();
        broken.inject({ kind: "read", path: name, always: true }, { error: "EIO" });
        const found = await openOn(broken);
        assert.deepEqual(await readEach(found), values, name);
        await found.entries.prefixMarker();
        await found.close();
      }
    });
  }
});
