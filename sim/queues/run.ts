/**
 * The subject `queues`: topics that keep unfinished records under an age limit, a size limit and the total limit,
 * with both kinds of groups, transactions and restores. A pipeline of real workers runs beside them, and stalls after
 * the storm. The other rules are in `checker.ts` (U1, U2, U6), `ledger.ts` (U4, U5), `restores.ts` (U7),
 * `stalls.ts` (U8 to U11) and `combined-entries.ts` (U12).
 *
 * - U3: after the faults, retention deletes the expired records that all groups have finished.
 */
import { collectRejections, Nemesis, worldOf } from "../harness/index.ts";
import { type RunOptions, type RunResult, violationOf } from "../outcome.ts";
import { finale } from "../replica/finale.ts";
import { startStorageFaults } from "../replica/storage-faults.ts";
import { BY_AGE, Clients, MAILER, type Topic, TOPICS, VISITOR } from "./clients.ts";
import { runKafkaMembers } from "./kafka-members.ts";
import { Pipeline } from "./pipeline.ts";
import { restoreRecent } from "./restores.ts";
import { Script } from "./script.ts";
import type { Served } from "./server.ts";
import { Stage } from "./stage.ts";
import { STALL_SIZES, Stalls } from "./stalls.ts";

const LINES_SHOWN = 120;
const POLL_WAIT_MS = 1_000;

export async function runQueues(options: RunOptions): Promise<RunResult> {
  const world = worldOf(options);
  const stage = new Stage(world, options.replicas);
  const { cluster } = stage;
  const clients = new Clients(stage);
  const pipeline = new Pipeline(stage);
  const script = new Script(stage);
  const { play } = script;
  const restore = collectRejections((error) => play.violations.push(violationOf(error)));
  try {
    await script.repeat("I11", "the topics are created", (served) => clients.createTopics(served));
    await script.repeat("I11", "the pipeline is created", (served) =>
      pipeline.createTopics(served),
    );
    const nemesis = new Nemesis(cluster);
    startStorageFaults(cluster);
    startClients(stage, clients);
    pipeline.startStorm();
    void runKafkaMembers(stage);
    await play.run(60_000 * options.minutes);
    stage.isStormy = false;
    cluster.endFaults();
    nemesis.stop();
    await script.repeat("U3", "finished records are deleted", (served) => drain(served, clients));
    await script.runJobs("U4", pipeline.workers);
    // The storm has almost no reserve, so that its writes also fail with ENOSPC. The finale restarts all servers.
    stage.resize(STALL_SIZES);
    await finale(play);
    const stalls = new Stalls(stage, script, pipeline);
    if (play.violations.length === 0) await stalls.onBacklog();
    if (play.violations.length === 0) await stalls.onFullDisk();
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
    appends: clients.appends,
    acknowledged: clients.acknowledged,
    topicRecords: stage.checker.kept.reduce((sum, { nextOffset }) => sum + nextOffset, 0),
    leaders: cluster.watch.elections.leaders.size,
    counts: { ...stage.counts, ...cluster.counts },
  };
}

function startClients(stage: Stage, clients: Clients): void {
  type Action = (served: Served, topic: Topic) => Promise<unknown>;
  const act = (action: Action): Promise<unknown> =>
    stage.atLeader((served) => action(served, stage.pick(...TOPICS)));
  const every = (perMinute: number, action: Action): void =>
    stage.every(perMinute, () => act(action));
  stage.isStormy = true;
  every(250, (served, topic) => clients.produce(served, topic));
  // A transaction's first batch often finds a waiting worker, which must not get it.
  every(30, (served, topic) =>
    Promise.all([
      stage.atLeader((leader) => clients.work(leader, MAILER, topic, POLL_WAIT_MS)),
      clients.transact(served, topic),
    ]),
  );
  every(450, (served, topic) => clients.work(served, MAILER, topic));
  every(30, (served, topic) => clients.work(served, VISITOR, topic));
  every(60, (served, topic) => clients.work(served, MAILER, topic, POLL_WAIT_MS));
  every(200, (served, topic) => clients.commit(served, topic));
  every(300, (served, topic) => clients.deleteGroup(served, topic));
  every(10, ({ consumers, coordinator }) =>
    Promise.all([consumers.rewrite(), coordinator.rewrite()]),
  );
  stage.every(8, () => restoreRecent(stage));
  // A rewind matters most just before or during a pass of retention.
  const soon = (action: Action): Promise<unknown> =>
    stage.sleep(stage.below(stage.pick(2, 10, 40))).then(() => act(action));
  stage.every(150, () => {
    if (stage.chance(0.7)) void soon((served, topic) => clients.rewind(served, topic));
    return soon(({ replica }) => replica.retention.look());
  });
}

/** One step of all groups of the topic with an age limit. Resolves with whether that is empty. */
async function drain(served: Served, clients: Clients): Promise<boolean> {
  const { partitions } = served.replica.topicTable.named(BY_AGE) ?? {};
  if (partitions?.every((each) => each.lowestOffset === each.nextOffset) === true) return true;
  await Promise.all([
    clients.work(served, MAILER, BY_AGE),
    clients.work(served, VISITOR, BY_AGE),
    clients.commit(served, BY_AGE),
    served.replica.retention.look(),
  ]);
  return false;
}
