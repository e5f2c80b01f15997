/**
 * # groups/consumers/driver/migration: jobs that were stored before feature level 10
 *
 * This folder has all readers of the old state. The leader converts that state in memory, and writes nothing until the
 * level has risen. So a failure leaves the data as it was. `Leadership` then stores the result like any rewrite, and
 * marks its last record. Until that record is committed, each new leader converts the old state again.
 */
import { evictExcess } from "#groups/consumers/core";
import type { Dispatcher, StoredState } from "#groups/consumers/core";
import { lettersOf } from "../dead-letters/dead-topics.ts";
import { type Dependencies, nextTurn } from "../options.ts";
import { RecordCache } from "../record-cache.ts";
import { convertGroup, convertHead } from "./old-lanes.ts";
import { LetterConversion } from "./old-letters.ts";
import { convertRows, endPassedJobs, oldRowLogs } from "./old-rows.ts";
import type { OldGroups } from "./old-state.ts";

/** The first step. `Dispatcher.restore` then builds the groups with their lanes. */
export function convertGroups({ topics }: Dependencies, old: OldGroups, into: StoredState): void {
  for (const group of old.values()) convertGroup(topics, into, group);
}

/** The second step, which makes the rows. `shiftMs` is added to the old times. */
export async function convertJobs(
  deps: Dependencies,
  core: Dispatcher,
  { old, shiftMs }: { readonly old: OldGroups; readonly shiftMs: number },
  signal: AbortSignal,
): Promise<void> {
  const { topics } = deps;
  const { context } = core;
  for (const group of core.all()) if (group.isQueue) core.markQueue(group);
  for (const { log, source } of oldRowLogs(deps)) {
    if (source !== undefined) await convertRows(deps, core, { log, source }, signal);
  }
  const cache = new RecordCache(deps);
  try {
    for (const group of core.all()) {
      const stored = old.get(group.id);
      if (stored === undefined || topics.withId(group.topicId) === undefined) continue;
      for (const source of group.partitions) {
        for (const [key, lane] of stored.sources.get(source.partition)?.lanes ?? []) {
          const opened = source.lanes.get(key);
          if (opened !== undefined) convertHead(opened, lane, shiftMs);
        }
      }
      const log = lettersOf(topics, group);
      await new LetterConversion(deps, cache, group, stored, log).run(log, signal);
      endPassedJobs(group);
      // The totals begin with the migration.
      group.totals.cancelled = 0;
      await nextTurn(deps);
      signal.throwIfAborted();
    }
  } finally {
    cache.close();
  }
  evictExcess(context, Infinity);
}

/** Call it once the converted state is stored. Each leader does, because its predecessor may have crashed before. */
export async function deleteOldRows(deps: Dependencies): Promise<void> {
  for (const { log } of oldRowLogs(deps)) {
    await deps.deleteBefore(log.highWatermark, log.topic, log.partition);
  }
}
