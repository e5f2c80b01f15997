import {
  checkDrain,
  checkHistory,
  checkNotVacuous,
  checkSequences,
  checkSessions,
} from "../checkers/index.ts";
import { violationOf, type RunOptions, type RunResult } from "../outcome.ts";
import type { Clients } from "./clients.ts";
import type { Cluster } from "./cluster.ts";
import { Nemesis } from "./nemesis.ts";
import { Play } from "./play.ts";
import { restartAll } from "./restart-all.ts";
import { World } from "../world/index.ts";

/** One of this many seeds lets the event loop run after every event. */
const STRICT_SEEDS = 8;
/** Requests that are open when the members agree complete or are abandoned within their timeout and this time. */
const LAST_REQUESTS_MS = 1_000;
const LINES_SHOWN = 60;

export function worldOf({ seed, replicas, sorts = seed % 4 < 2 }: RunOptions): World {
  return new World(seed * 16 + replicas, sorts);
}

export interface StormPhases<C extends Cluster> {
  /** By default, time only passes. */
  readonly storm?: (play: Play<C>, nemesis: Nemesis) => Promise<void>;
  /** Runs between the two comparisons, and includes `restartAll`. */
  readonly finale?: (play: Play<C>) => Promise<void>;
  /** Runs after the second comparison, so it may remove records without the clients. */
  readonly last?: (play: Play<C>) => Promise<void>;
}

/**
 * Runs a storm: clients work during faults; then the faults end until all members agree; finally
 * all records are read and compared with the responses to the clients. That is repeated after a
 * restart of all members.
 */
export async function runStorm<C extends Cluster>(
  { seed, minutes, isStrict = seed % STRICT_SEEDS === 0 }: RunOptions,
  cluster: C,
  clients: Clients,
  { storm = (play) => play.run(60_000 * minutes), finale = restartAll, last }: StormPhases<C> = {},
): Promise<RunResult> {
  const { world, violations, watch } = cluster;
  const nemesis = new Nemesis(cluster);
  const play = new Play(cluster, isStrict);
  const restore = collectRejections((error) => violations.push(violationOf(error)));
  try {
    await storm(play, nemesis);
    clients.stop();
    cluster.endFaults();
    nemesis.stop();
    let isFinished = false;
    clients.finish(() => (isFinished = true));
    const isSettled = (): boolean => isFinished && cluster.hasConverged();
    await play.run(cluster.settleMs, isSettled);
    const hasSettled = isSettled();
    if (violations.length === 0 && !hasSettled && cluster.mustSettle) {
      const message = `the members do not agree after the end of the faults (last append done: ${isFinished}); ${cluster.describe()}`;
      cluster.report("I11", message);
    }
    await play.run(clients.timeoutMs + LAST_REQUESTS_MS);
    for (const phase of [judge, finale, judge]) {
      if (violations.length === 0 && hasSettled) await phase(play, clients);
    }
    if (violations.length === 0 && hasSettled) await last?.(play);
  } catch (error) {
    violations.push(violationOf(error));
  } finally {
    restore();
  }
  const { appends, acknowledged } = clients.recorder;
  return {
    simulatedMs: world.nowMs,
    violations,
    transcript: world.transcript.hash(),
    lastEvents: violations.length > 0 ? world.transcript.tail(LINES_SHOWN) : [],
    events: play.events,
    appends,
    acknowledged: acknowledged.size,
    topicRecords: clients.guests?.acknowledged ?? 0,
    leaders: watch.elections.leaders.size,
    counts: cluster.counts,
  };
}

/** Compares the records of all members with the history of the clients. */
async function judge(play: Play, { recorder, sessions, guests }: Clients): Promise<void> {
  const { violations, watch, logStart } = play.cluster;
  const holdings = await play.drain();
  if (violations.length > 0) return;
  if (holdings === undefined) {
    play.expect("I11", false, "the logs of the replicas cannot be read completely");
    return;
  }
  for (const { replica, from } of holdings) logStart.settled(replica, from);
  const next = Math.max(...holdings.map(({ from, values }) => from + values.length));
  const { operations, acknowledged, appends, reads } = recorder;
  const leaders = watch.elections.leaders.size;
  violations.push(
    ...checkHistory(operations),
    ...checkDrain(holdings, next, acknowledged),
    ...checkSessions(sessions),
    ...checkSequences(recorder.sequencesIn(holdings)),
    ...checkNotVacuous({ appends, reads, acknowledged: acknowledged.size, leaders }),
  );
  if (guests !== undefined && violations.length === 0) {
    violations.push(...(await guests.judge(play)));
  }
}

/** Collects rejections of promises without a handler. The result restores the earlier listeners. */
export function collectRejections(found: (error: unknown) => void): () => void {
  const events = ["unhandledRejection", "uncaughtException"] as const;
  const before = events.map((event) => process.listeners(event as "unhandledRejection"));
  for (const event of events) {
    process.removeAllListeners(event);
    process.on(event as "unhandledRejection", found);
  }
  return () => {
    events.forEach((event, i) => {
      process.removeAllListeners(event);
      for (const listener of before[i] ?? []) {
        process.on(event as "unhandledRejection", listener);
      }
    });
  };
}
