/** Makes archives of a `Server` with the real writers, and restores them. */
import { planRestore, restoreLog } from "../../src/storage/archive/index.ts";
import type { ObjectStore, RestoreTarget } from "../../src/storage/archive/index.ts";
import { ArchiveWriter } from "../../src/storage/archive/writer/archive-writer.ts";
import { runBackup } from "../../src/storage/archive/writer/backup.ts";
import { seededRandom } from "../../src/base/index.ts";
import type { Clock } from "../../src/base/index.ts";
import { Server, START_MS } from "./log-program.ts";
import type { Program } from "./log-program.ts";

/** Its timers end at once if they are due now, and otherwise never. */
function stillClock(nowMs: number): Clock {
  return {
    now: () => nowMs,
    monotonic: () => 0,
    after: (ms, callback) => {
      const timer = ms > 0 ? undefined : setImmediate(callback);
      return () => clearImmediate(timer);
    },
  };
}

export async function backUp(
  store: ObjectStore,
  server: Server,
  {
    nowMs = START_MS,
    retentionMs = 0,
  }: { readonly nowMs?: number; readonly retentionMs?: number } = {},
): Promise<void> {
  await runBackup({ store, source: server.source(), clock: stillClock(nowMs), retentionMs });
}

/**
 * Archives the server's log in packs up to `packedIndex`, and then the program's entries up to each of
 * `ends` in a tail object.
 */
export async function archiveTail(
  store: ObjectStore,
  server: Server,
  program: Program,
  ends: readonly number[],
  packedIndex: number = server.log.lastIndex,
): Promise<void> {
  await server.follow(program, packedIndex);
  const source = server.source();
  // A segment seems to end at that index, and none after it.
  const ended = [...source.segmentEnds(1).filter((end) => end < packedIndex), packedIndex];
  source.segmentEnds = (fromIndex) => ended.filter((end) => end >= fromIndex);
  await using writer = new ArchiveWriter({
    store,
    source,
    limits: { waitingSegmentsMax: 0 },
    intervalMs: 1_000,
    retentionMs: 0,
    clock: stillClock(START_MS),
    random: seededRandom(packedIndex),
  });
  writer.setLeading(true);
  await writer.flush();
  for (const end of ends) {
    await server.follow(program, end);
    await writer.flush();
  }
}

export async function restored(store: ObjectStore, target: RestoreTarget): Promise<Server> {
  const plan = await planRestore({ store, target });
  const server = await Server.open();
  await restoreLog({ store, plan, log: server.log });
  return server.reopen();
}
