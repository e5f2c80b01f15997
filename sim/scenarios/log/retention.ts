import { encodeBatch, seededRandom } from "../../../src/base/index.ts";
import { encodeLogStart, ENTRY_TYPE } from "../../../src/storage/log/index.ts";
import type { Log, LogStart } from "../../../src/storage/log/index.ts";
import type { Violation } from "../../checkers/index.ts";
import { FaultDisk } from "../../disk/index.ts";
import type { DirectoryOperation } from "../../disk/tree.ts";
import { ENTRIES, filledLog, noopOf, open } from "./engine.ts";

const RECORDS = 60;

/**
 * Segment boundaries differ between replicas. Here, a deletion that another leader decided ends
 * within a segment, after whole ones; retention by bytes, decided next, must not begin before it.
 */
export async function retentionAfterDeletion(): Promise<readonly Violation[]> {
  const log = await open(new FaultDisk({ random: seededRandom(1) }));
  const append = async (type: number, payload: Uint8Array, recordCount: number): Promise<void> => {
    const { lastIndex, nextOffset: baseOffset } = log;
    const place = { index: lastIndex + 1, term: 1, baseOffset, appendedAt: 1, recordCount };
    log.append({ ...place, type: type as typeof ENTRY_TYPE.records, payload });
    await log.sync();
  };
  for (let i = 0; i < RECORDS; i++) {
    const value = new TextEncoder().encode(`${i}`);
    await append(ENTRY_TYPE.records, encodeBatch([{ value }], { nowMs: 1 }), 1);
  }
  const offset = RECORDS - 3;
  const start = { index: 1, offset, retentionBytes: 2_000, retentionMs: 0 };
  await append(ENTRY_TYPE.logStart, encodeLogStart(start, log.control.featureLevel), 0);
  log.setCommitIndex(log.lastIndex);
  await log.retention.startAt({ ...start, index: 1 });
  const planned = log.retention.planLogStart(1_000);
  if (planned === undefined) throw new Error("retention removes no segment");
  if (planned.offset >= offset) return [];
  const message = `retention would begin the log at ${planned.offset}, but everything below ${offset} was deleted`;
  return [{ rule: "I12", message }];
}

/**
 * The power fails at each disk call while retention deletes segments. A directory may keep any of its changes
 * since the last fsync; here it keeps all but the deletions of entries. The log must open undamaged,
 * and with the state before its first entry, which a leader sends to a follower that is behind.
 */
export async function deletionAndPower(): Promise<readonly Violation[]> {
  const { disk: before } = await filledLog();
  const start = { index: ENTRIES - 5, offset: 0, retentionBytes: 0, retentionMs: 0 };
  const directories = ({ kind, path }: DirectoryOperation): boolean =>
    kind !== "unlink" || !path.endsWith(".log");
  for (let calls = 0; ; calls++) {
    const disk = before.clone();
    const log = await open(disk);
    const entry = noopOf(ENTRIES + 1, 1);
    log.append({
      ...entry,
      type: ENTRY_TYPE.logStart,
      payload: encodeLogStart(start, log.control.featureLevel),
    });
    await log.sync();
    log.setCommitIndex(log.lastIndex);
    disk.stopAfter(disk.callCount + calls);
    const done = deleteAll(log, start).then(() => true);
    const isDone = await Promise.race([done, disk.stopped.then(() => false)]);
    const problem = await open(disk.crash({ keep: "all", directories })).then(
      problemOf,
      (error: unknown) => `does not open: ${String(error)}`,
    );
    if (problem !== undefined) {
      return [
        { rule: "I10", message: `after ${calls} disk calls of a deletion, the log ${problem}` },
      ];
    }
    if (isDone) return [];
  }
}

/** One call deletes only a part of the segments. */
async function deleteAll(log: Log, start: LogStart): Promise<void> {
  for (let left = await log.retention.startAt(start); left > 0; left--) {
    await log.retention.startAt(start);
  }
}

async function problemOf(log: Log): Promise<string | undefined> {
  if (log.repairs.damage.length > 0) return "reports damage";
  return (await log.entries.prefixMarker()) === undefined ? "lacks its first state" : undefined;
}
