/** A random program of transactions, truncations, restarts and rewrites, checked against a model. */
import assert from "node:assert/strict";
import { FaultDisk } from "../../sim/disk/index.ts";
import { below, ENTRY_TYPE, seededRandom, SPARSE_LEVEL } from "../../src/base/index.ts";
import { encodeLogStart, ReplayedState } from "../../src/storage/log/index.ts";
import type { Log } from "../../src/storage/log/index.ts";
import { catchUp, newLog } from "./sparse-rig.ts";
import { TransactionRig } from "./transaction-rig.ts";
import type { Place } from "./transaction-rig.ts";
import { DIRECTORY, openOn, prepare } from "./workload.ts";

const WRITERS = ["x", "y", "z"];
const PLACES: readonly Place[] = ["a/0", "a/1", "b/0"];

export async function runTransactions(seed: number, steps: number, merges = false): Promise<void> {
  const random = seededRandom(seed);
  const choose = (count: number): number => below(random, count);
  const pick = <T>(all: readonly T[]): T => all[choose(all.length)] as T;
  // Twelve consecutive seeds have all combinations.
  const options = {
    segmentBytesMax: [700, 2_500, 9_000][seed % 3] as number,
    tailCacheBytesMax: [0, 1_500, 0, 1e6][seed % 4] as number,
  };
  let disk = new FaultDisk({ random: seededRandom(seed) });
  await prepare(disk);
  const rig = new TransactionRig(await openOn(disk, options));
  if (merges) rig.put(ENTRY_TYPE.featureLevel, Uint8Array.of(SPARSE_LEVEL, 0, 0, 0));
  rig.create("a", 2);
  rig.create("b");
  for (const writer of WRITERS) rig.init(writer);
  await rig.commit();

  const restart = async (): Promise<void> => {
    const { commitIndex } = rig.log;
    await rig.log.sync();
    if (choose(2) === 0) await rig.log.close();
    disk = disk.crash();
    for (const name of disk.medium.names(DIRECTORY)) {
      if (name.endsWith(".parts") && choose(3) === 0) disk.medium.remove(`${DIRECTORY}/${name}`);
    }
    rig.log = await openOn(disk, options);
    rig.log.setCommitIndex(commitIndex);
    await rig.log.startAsOf(commitIndex);
  };
  const clean = async (): Promise<void> => {
    const { log } = rig;
    await rig.commit();
    await log.retention.topics.findFirstNeededIndex();
    const start = log.retention.logStartAt(0);
    rig.put(ENTRY_TYPE.logStart, encodeLogStart(start, log.control.featureLevel));
    await rig.commit();
    await log.retention.startAt(start);
    await log.retention.reclaim.run();
  };

  for (let step = 0; step < steps; step++) {
    const { log } = rig;
    const writer = pick(WRITERS);
    const place = pick(PLACES);
    const roll = choose(100);
    const { lowestOffset, nextOffset } = rig.at(place);
    const offset = lowestOffset + choose(nextOffset - lowestOffset + 1);
    const pending = choose(log.lastIndex - log.commitIndex + 1);
    if (roll < 36) rig.produce(writer, place, 1 + choose(3), 1 + choose(150));
    else if (roll < 44) rig.produce(undefined, place, 1 + choose(3), 1 + choose(150));
    else if (roll < 47) rig.add(writer, place);
    else if (roll < 49) rig.addOffsets(writer, Uint8Array.of(step));
    else if (roll < 66) rig.end(writer, pick(["abort", "commit"]), choose(5) === 0);
    else if (roll < 68 && rig.row(writer).open === undefined) rig.init(writer);
    else if (roll < 71) rig.removeBefore(place, offset);
    else if (roll < 73 && offset > 2) rig.erase(place, offset - 3, offset);
    else if (roll < 74) rig.create("b");
    else if (roll < 80) await rig.truncate(log.lastIndex + 1 - pending);
    else if (roll < 83) await restart();
    else if (roll < 85) await clean();
    else await rig.commit(log.commitIndex + pending);
    if (roll >= 74) await rig.check(choose);
  }
  await clean();
  await rig.check();
  await (merges ? checkFollower(rig) : checkNewcomer(rig.log));
  await rig.log.close();
}

/** A replica that gets the prefix marker and the entries, some without records, has the same table. */
async function checkNewcomer(log: Log): Promise<void> {
  const state = new ReplayedState((await log.entries.prefixMarker()) ?? assert.fail("no marker"));
  while (state.cursor.index <= log.lastIndex) {
    for (const entry of await log.entries.read(state.cursor.index, { maxBytes: 10_000 })) {
      state.apply(entry);
    }
  }
  assert.deepEqual(state.topics.encode(), log.topics.encode());
  assert.deepEqual(log.committedTopics.table.encode(), log.topics.encode());
}

/** A replica that gets pieces in place of skipped entries has the same table and the same records. */
async function checkFollower(rig: TransactionRig): Promise<void> {
  const source = rig.log;
  const { log } = await newLog();
  await log.truncation.reset((await source.entries.prefixMarker()) ?? assert.fail("no marker"));
  await catchUp(source, log);
  assert.deepEqual(log.topics.encode(), source.topics.encode());
  rig.log = log;
  await rig.check();
}
