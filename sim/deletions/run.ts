/**
 * The subject `deletions`: deletes and recreates queues, their dead-letter topics and their groups during the leader's
 * background work, on the servers of `queues`. An unhandled rejection fails the run, as it would crash a server.
 *
 * - H1: no deletion fails a call on another queue.
 * - H2: a queue's successor leases none of its jobs, unless they are redriven.
 * - H3: after the faults, the leader removes the delayed jobs and job ids of deleted queues.
 */
import { errorText, hasCode, sourceIdOfDelayed } from "../../src/base/index.ts";
import { worldsError } from "../compaction/stage.ts";
import { collectRejections, Nemesis, worldOf } from "../harness/index.ts";
import { type RunOptions, type RunResult, violationOf } from "../outcome.ts";
import { Script } from "../queues/script.ts";
import type { Served } from "../queues/server.ts";
import { Stage } from "../queues/stage.ts";
import { finale } from "../replica/finale.ts";
import { startStorageFaults } from "../replica/storage-faults.ts";
import { Queue } from "./queue.ts";

const LINES_SHOWN = 120;
const DOOMED = ["a", "b", "c"];
/** With tiny segments, storage would take most of the CPU time. */
const SIZES = { segmentBytesMax: 32_768, freeBytesMin: 0 };
const POLL_WAIT_MS = 500;

export async function runDeletions(options: RunOptions): Promise<RunResult> {
  const world = worldOf(options);
  const stage = new Stage(world, options.replicas, () => undefined);
  stage.resize(SIZES);
  const { cluster, counts } = stage;
  const doomed = DOOMED.map((name) => new Queue(stage, name));
  const kept = new Queue(stage, "kept");
  const script = new Script(stage);
  const { play } = script;
  const restore = collectRejections((error) => play.violations.push(violationOf(error)));
  try {
    await script.repeat("I11", "the queues are created", async (served) => {
      await Promise.all([kept, ...doomed].map((queue) => queue.create(served)));
      return true;
    });
    const nemesis = new Nemesis(cluster);
    startStorageFaults(cluster);
    stage.isStormy = true;
    startBystander(stage, kept);
    for (const queue of doomed) startClients(stage, queue);
    await play.run(60_000 * options.minutes);
    stage.isStormy = false;
    cluster.endFaults();
    nemesis.stop();
    await script.repeat("H3", "nothing is left of deleted queues", (served) =>
      deleteAll(served, doomed),
    );
    await finale(play);
  } catch (error) {
    play.violations.push(violationOf(error));
  }
  const violations = [...play.violations];
  await new Promise(setImmediate);
  restore();
  return {
    simulatedMs: world.nowMs,
    violations,
    transcript: world.transcript.hash(),
    lastEvents: violations.length > 0 ? world.transcript.tail(LINES_SHOWN) : [],
    events: play.events,
    appends: counts["produces"] ?? 0,
    acknowledged: counts["results"] ?? 0,
    topicRecords: counts["results"] ?? 0,
    leaders: cluster.watch.elections.leaders.size,
    counts: { ...counts, ...cluster.counts },
  };
}

/** Its waiting polls fail if a deletion makes the leader reload the state of all groups. */
function startBystander(stage: Stage, kept: Queue): void {
  const call = async (work: (served: Served) => Promise<void>): Promise<void> => {
    try {
      await stage.call(work, POLL_WAIT_MS);
    } catch (caught) {
      const error = worldsError(caught);
      if ([error, error.cause].some((each) => hasCode(each, "UNKNOWN_LOG"))) {
        stage.cluster.report(
          "H1",
          `a call on ${kept.name} has failed: ${errorText(error.cause ?? error)}`,
        );
      }
    }
  };
  stage.every(60, () => call((served) => kept.add(served)));
  stage.every(200, () => call((served) => kept.work(served, POLL_WAIT_MS)));
}

function startClients(stage: Stage, queue: Queue): void {
  const every = (perMinute: number, work: (served: Served) => Promise<unknown>): void =>
    stage.every(perMinute, () => stage.atLeader(work));
  every(300, (served) => queue.add(served));
  every(400, (served) => queue.work(served, stage.pick(0, 0, 200)));
  every(60, (served) => queue.operate(served));
  // Background work takes milliseconds, and a sweep starts most of it. So a sweep begins around each deletion.
  const soon = async (work: (served: Served) => Promise<unknown>): Promise<void> => {
    await stage.sleep(stage.below(stage.pick(1, 4, 20)));
    await stage.atLeader(work);
  };
  stage.every(50, async () => {
    await Promise.all([
      soon((served) => queue.deleteAny(served)),
      soon(({ consumers }) => {
        consumers.followClock();
        return Promise.resolve();
      }),
      soon((served) => queue.work(served, 0)),
    ]);
    await stage.sleep(stage.below(stage.pick(1, 30, 300)));
    if (stage.isStormy) await stage.atLeader((served) => queue.create(served));
  });
}

/** Resolves with whether the leader has removed all that belonged to the queues. */
async function deleteAll(served: Served, queues: readonly Queue[]): Promise<boolean> {
  const { topics } = served;
  for (const queue of queues) {
    if (topics.named(queue.name) !== undefined) await queue.delete(served);
  }
  const hasOrphans = [...topics.listed.all].some(({ name }) => {
    const sourceId = sourceIdOfDelayed(name);
    return sourceId !== undefined && topics.withId(sourceId) === undefined;
  });
  return !hasOrphans;
}
