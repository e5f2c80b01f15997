import { seededRandom, soleVoter } from "../../../src/base/index.ts";
import { ENTRY_TYPE, type Entry, Log } from "../../../src/storage/log/index.ts";
import type { Violation } from "../../checkers/index.ts";
import { FaultDisk } from "../../disk/index.ts";
import { World } from "../../world/index.ts";

export const DIRECTORY = "/log";
export const ENTRIES = 60;

/**
 * The power fails at each disk call of the installation of a marker. The log must open, in its old
 * or in its new state.
 */
export async function markerInstallation(): Promise<readonly Violation[]> {
  const violations: Violation[] = [];
  const { disk: before } = await filledLog();
  for (let calls = 0; ; calls++) {
    const disk = before.clone();
    const log = await open(disk);
    const marker = await log.entries.prefixMarker();
    if (marker === undefined) throw new Error("the log has no marker");
    const index = ENTRIES + 100;
    const target = { ...marker, firstIndex: index, previousTerm: 1, nextOffset: 0 };
    disk.stopAfter(disk.callCount + calls);
    const done = log.truncation.reset(target).then(() => true);
    const isDone = await Promise.race([done, disk.stopped.then(() => false)]);
    await check(disk.crash({ keep: "none" }), index, calls, violations);
    if (isDone || violations.length > 0) return violations;
  }
}

async function check(
  disk: FaultDisk,
  index: number,
  calls: number,
  violations: Violation[],
): Promise<void> {
  const when = `after ${calls} disk calls of an installation`;
  try {
    const { lastIndex, repairs } = await open(disk);
    const isWhole =
      (lastIndex === ENTRIES || lastIndex === index - 1) && repairs.damage.length === 0;
    if (isWhole) return;
    const message = `${when} the log ends at ${lastIndex}, with ${repairs.damage.length} damaged ranges`;
    violations.push({ rule: "I7", message });
  } catch (error) {
    violations.push({ rule: "I7", message: `${when} the log does not open: ${String(error)}` });
  }
}

/** The file of a durable log is shortened: the log must report damage, not a shorter log. */
export async function shortLog(): Promise<readonly Violation[]> {
  const { disk, last } = await filledLog();
  const next = disk.kill("all");
  next.medium.resize(last, 200);
  const { lastIndex, repairs } = await open(next);
  if (repairs.damage.length > 0) return [];
  return [{ rule: "I10", message: `the log ends at ${lastIndex} and reports no damage` }];
}

/** The power fails after each append of a burst. The later ones overwrite zeros, without an fsync. */
export async function powerCutInBurst(): Promise<readonly Violation[]> {
  const disk = new FaultDisk({ random: seededRandom(1) });
  const log = await open(disk);
  for (let index = 1; index <= ENTRIES; index++) {
    log.append(noopOf(index, 1));
    await log.sync();
    const { lastIndex, repairs } = await open(disk.clone().crash({ keep: "none" }));
    if (lastIndex === index && repairs.damage.length === 0) continue;
    const message = `entry ${index} was acknowledged, but the log ends at ${lastIndex} or is damaged`;
    return [{ rule: "I7", message }];
  }
  return [];
}

/** A log whose entries are durable, with a synced position that says so. */
export async function filledLog(): Promise<{ readonly disk: FaultDisk; readonly last: string }> {
  const world = new World(1);
  const disk = new FaultDisk({ random: seededRandom(1) });
  const log = await open(disk, world);
  for (let index = 1; index <= ENTRIES; index++) {
    log.append(noopOf(index, 1));
    await log.sync();
  }
  // Runs until the log is idle, when it writes the last fence and the synced position.
  while (world.step(2_000)) await new Promise((resolve) => void setImmediate(resolve));
  const names = disk.medium.names(DIRECTORY).filter((name) => name.endsWith(".log"));
  return { disk, last: `${DIRECTORY}/${names.at(-1) ?? ""}` };
}

export function noopOf(index: number, term: number): Entry {
  const payload = new Uint8Array(0);
  const place = { index, term, baseOffset: 0, appendedAt: 1, recordCount: 0 };
  return { ...place, type: ENTRY_TYPE.noop, payload };
}

export async function open(disk: FaultDisk, world: World = new World(2)): Promise<Log> {
  await disk.makeDirectory(DIRECTORY);
  await disk.syncDirectory("/");
  return Log.open({
    directory: DIRECTORY,
    disk,
    clock: world.clock(),
    random: seededRandom(3),
    initial: { configuration: soleVoter({ replicaId: 1, name: "one" }), vote: 0 },
    segmentBytesMax: 2_048,
    freeBytesMin: 0,
    scrubBytesPerSecond: 0,
  });
}
