/**
 * A compacted topic with readers and a table. `load/compacted-partition.ts` has the rules for its records.
 *
 * - compaction-stalled: no round has finished in a minute, although the cluster was healthy for half of it.
 */
import {
  checkCompacted,
  checkOpenTable,
  COMPACTED_SETTINGS,
  keyReader,
  keyWriter,
} from "../load/compacted-clients.ts";
import { COMPACTED_TOPIC } from "../load/compacted-partition.ts";
import { createTopic } from "../load/operators.ts";
import { perMinute } from "../minimums.ts";
import { linesWith } from "../server-logs.ts";
import { waitUnless } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

const ROUNDS = "compaction rounds";
const MINUTE_MS = 60_000;
/** A repeated problem is logged only once, so a stop excuses its own minute, backoffs of one and two, and the round. */
const EXCUSED_MINUTES = 5;

export async function compaction(scene: Scene): Promise<Part> {
  const { lab } = scene;
  const { compacted } = scene.histories;
  await createTopic(lab, COMPACTED_TOPIC, compacted.length, COMPACTED_SETTINGS);
  const client = lab.client();
  const table = await client.topic(COMPACTED_TOPIC).table({ onError: () => undefined });
  return {
    needs: { [ROUNDS]: perMinute(2, { atLeast: 0 }) },
    counts: () => ({ [ROUNDS]: linesWith(lab, "compaction.finished").length }),
    run: () =>
      Promise.all([
        countRounds(scene),
        ...compacted.flatMap((model) => [
          keyWriter(scene.load(model)),
          keyReader(scene.load(model), false),
          keyReader(scene.load(model), true),
        ]),
      ]),
    async judge() {
      await checkOpenTable(client, table, compacted);
      await checkCompacted(lab, compacted);
    },
    close: () => table.close().then(() => client.close()),
  };
}

/** Counts the finished rounds of each whole minute. The times in the servers' logs are useless, because their clocks jump. */
async function countRounds({ lab, journal, waits, signal }: Scene): Promise<void> {
  let finishedBefore = 0;
  const stopTotals: number[] = [];
  for (let minute = 1; ; minute++) {
    const healthyBeforeMs = waits.healthyMs;
    await waitUnless(MINUTE_MS, signal);
    if (signal.aborted) return;
    const rounds = linesWith(lab, "compaction.finished").length - finishedBefore;
    finishedBefore += rounds;
    journal.count(`compaction rounds in minute ${String(minute).padStart(2, "0")}`, rounds);
    stopTotals.push(linesWith(lab, "compaction.stopped").length);
    if (rounds > 0 || waits.healthyMs - healthyBeforeMs < MINUTE_MS / 2) continue;
    // After damage or a full disk, the backoff of a round is a minute or more.
    if (hasRecentStop(stopTotals)) continue;
    journal.violate("compaction-stalled", `no compaction round has finished in minute ${minute}`);
  }
}

/** `totals` has the number of stopped rounds so far at the end of each minute. */
export function hasRecentStop(totals: readonly number[]): boolean {
  return (totals.at(-1) ?? 0) > (totals.at(-1 - EXCUSED_MINUTES) ?? 0);
}
