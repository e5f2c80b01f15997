/** The rise to `JOB_TABLE_LEVEL` that the job engine asks for, and what happens while a server prevents it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { LeadershipTransfers } from "../../src/agent/cluster/leadership-transfer.ts";
import type { ReleaseOptions } from "../../src/agent/cluster/releases.ts";
import type { Agent } from "../../src/agent/index.ts";
import * as limits from "../../src/agent/limits.ts";
import {
  BASE_LEVEL,
  CONSUMERS_TOPIC,
  CONSUMERS_TOPIC_SETTINGS,
  Deferred,
  JOB_TABLE_LEVEL,
  ProglogError,
  systemClock,
  unlessAborted,
} from "../../src/base/index.ts";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import { Consumers } from "../../src/groups/consumers/driver/index.ts";
import { StateLog } from "../../src/groups/consumers/driver/state-log.ts";
import { startCluster, TestCluster, until } from "../support/cluster.ts";
import { runCli } from "../support/server.ts";

const NEW: ReleaseOptions = {};
const OLD: ReleaseOptions = { supportedLevel: BASE_LEVEL };
const HELD: ReleaseOptions = { heldLevel: BASE_LEVEL };

/** Starts a cluster at the base level, led by `a`. A restarted server runs what `releases` has by then. */
async function upgrading(t: TestContext, releases: ReleaseOptions[]) {
  let founder: ReleaseOptions | undefined = OLD;
  const cluster = new TestCluster(t, {
    optionsFor: (at) => ({ release: founder ?? releases[at] }),
  });
  await (await cluster.start(0)).close();
  founder = undefined;
  for (const at of releases.keys()) await cluster.start(at);
  await cluster.untilVoters(releases.length);
  const leader = await cluster.untilLed();
  assert.equal(leader.jobLevel.isReached(), false);
  return { cluster, leader };
}

/** Clients retry only this code until their deadline. */
function paused(message: RegExp): object {
  return { code: "NOT_LEADER", retryable: true, notAppended: true, message };
}

/** Resolves with the error's message, or with undefined after a rise. */
function raise({ jobLevel }: Agent): Promise<string | undefined> {
  return jobLevel.raise().then(
    () => undefined,
    (error: unknown) => ProglogError.from(error).message,
  );
}

async function statusOf({ rpcAddress }: Agent): Promise<string> {
  const { stdout, stderr } = await runCli(["cluster", "status", "--address", rpcAddress]);
  return stdout + stderr;
}

test("a new cluster has the level", async (t) => {
  const { jobLevel } = await (await startCluster(t, 1)).untilLed();
  assert.equal(jobLevel.isReached(), true);
  await jobLevel.raise();
});

test("only the leader raises the level, and resolves once it is committed", async (t) => {
  const { cluster, leader } = await upgrading(t, [NEW, NEW]);
  await assert.rejects((cluster.agents[1] ?? assert.fail()).jobLevel.raise(), paused(/leader/));
  assert.equal(leader.replica.levels.current, BASE_LEVEL);
  await until(async () => (await raise(leader)) === undefined);
  const { commitIndex, lastIndex } = leader.replica.status;
  assert.deepEqual([leader.replica.levels.current, commitIndex], [JOB_TABLE_LEVEL, lastIndex]);
});

test("an offline server is named without being asked, until it returns", async (t) => {
  const releases = [NEW, NEW, OLD];
  const { cluster, leader } = await upgrading(t, releases);
  await cluster.agents[2]?.close();
  assert.doesNotMatch(await statusOf(leader), /jobs are paused/, "no job has needed the level yet");
  const finalize = t.mock.method(leader.replica.levels, "finalize");
  const advice = /feature level 10, but c is not responding: start or remove c$/;
  await assert.rejects(leader.jobLevel.raise(), paused(advice));
  assert.equal(finalize.mock.callCount(), 0);
  for (const agent of cluster.agents.slice(0, 2)) {
    assert.match(
      await statusOf(agent),
      /jobs are paused.*c is not responding.*start or remove c\./s,
    );
  }

  releases[2] = NEW;
  await cluster.start(2);
  await until(async () => (await raise(leader)) === undefined);
  assert.doesNotMatch(await statusOf(leader), /jobs are paused/);
});

test("a connected server that has stopped responding counts as offline", async (t) => {
  const { leader } = await upgrading(t, [NEW, NEW]);
  t.mock.method(leader.replica.members, "missedMs", () => limits.jobLevelWaitMs);
  await assert.rejects(leader.jobLevel.raise(), paused(/b is not responding/));
});

test("calls do not wait for a slow rise, share it, and can retry its failure", async (t) => {
  const { leader } = await upgrading(t, [NEW]);
  const slow = new Deferred<never>();
  const finalize = t.mock.method(leader.replica.levels, "finalize", () => slow.promise);
  await assert.rejects(leader.jobLevel.raise(), paused(/not confirmed it yet/));
  const joined = leader.jobLevel.raise();
  slow.reject(new ProglogError("RESOURCE_EXHAUSTED", "the disk is full"));
  await assert.rejects(joined, paused(/the disk is full$/));
  assert.equal(finalize.mock.callCount(), 1);
  finalize.mock.restore();
  await until(async () => (await raise(leader)) === undefined);
});

test("a server with feature-level-max is named, and does not get the leadership", async (t) => {
  const { leader } = await upgrading(t, [NEW, NEW, HELD]);
  const transfer = t.mock.method(leader.replica.consensus, "transferLeadership");
  const advice = /c caps the level with feature-level-max: restart c without that setting$/;
  await assert.rejects(leader.jobLevel.raise(), paused(advice));
  assert.match(await statusOf(leader), /jobs are paused.*c caps the level/s);
  assert.equal(transfer.mock.callCount(), 0);
  transfer.mock.restore();
});

test("a voter with the previous release gets the leadership, but not right after it has resigned", async (t) => {
  const { cluster, leader } = await upgrading(t, [NEW, NEW, OLD]);
  const old = cluster.agents[2] ?? assert.fail();
  const handsOver = async (): Promise<boolean> => {
    if (leader.replica.isLeading) await raise(leader);
    return old.replica.isLeading;
  };
  const advice = /c runs an older release: upgrade or remove c$/;
  await assert.rejects(leader.jobLevel.raise(), paused(advice));
  await until(handsOver);

  const nowMs = systemClock.monotonic();
  const clock = t.mock.method(systemClock, "monotonic", () => nowMs);
  await cluster.lead(leader);
  await until(() => leader.replica.members.isCaughtUp(old.replica.replicaId));
  const transfer = t.mock.method(leader.replica.consensus, "transferLeadership");
  await assert.rejects(leader.jobLevel.raise(), paused(advice));
  assert.equal(transfer.mock.callCount(), 0);
  clock.mock.restore();
  await until(handsOver);
  assert.equal(old.replica.levels.current, BASE_LEVEL);
});

test("a voter with the previous release gets the leadership before the jobs are converted", async (t) => {
  const { cluster, leader } = await upgrading(t, [NEW, NEW, OLD]);
  const [, next = assert.fail(), old = assert.fail()] = cluster.agents;
  t.mock.method(StateLog.prototype, "load", (signal: AbortSignal) =>
    unlessAborted(new Promise(() => undefined), signal),
  );
  const topic = { kind: "create", name: CONSUMERS_TOPIC, isOfServer: true } as const;
  await leader.replica.appends.changeTopic({ ...topic, settings: CONSUMERS_TOPIC_SETTINGS });
  // In this process, the older voter has the new engine too.
  t.mock.method(old.jobLevel, "handBack", () => undefined);
  await cluster.lead(next);
  await until(() => old.replica.isLeading);
});

test("a failed offer of the leadership is not repeated immediately", async (t) => {
  const { leader } = await upgrading(t, [NEW, OLD]);
  const offer = t.mock.method(LeadershipTransfers.prototype, "offerTo", () =>
    Promise.resolve("failed"),
  );
  const nowMs = systemClock.monotonic();
  const clock = t.mock.method(systemClock, "monotonic", () => nowMs);
  for (let left = 3; left > 0; left--) await raise(leader);
  assert.equal(offer.mock.callCount(), 1);
  clock.mock.restore();
  await until(async () => (await raise(leader)) !== undefined && offer.mock.callCount() > 1);
});

/** A single upgraded server at the base level. Its log has the state topic if `hasJobs` is set. */
async function upgraded(t: TestContext, hasJobs: boolean) {
  const { leader } = await upgrading(t, [NEW]);
  const failure = new ProglogError("DATA_LOSS", "the jobs cannot be converted");
  t.mock.method(Consumers.prototype, "loaded", () => Promise.reject(failure));
  t.mock.method(leader.jobLevel, "raise", () => Promise.reject(failure));
  const topic = { kind: "create", name: CONSUMERS_TOPIC, isOfServer: true } as const;
  if (hasJobs) {
    await leader.replica.appends.changeTopic({ ...topic, settings: CONSUMERS_TOPIC_SETTINGS });
  }
  const finalize = async (confirm: boolean): Promise<void> => {
    await using operator = new ClusterClient(leader.rpcAddress);
    await operator.ask("FinalizeUpgrade", { confirm });
  };
  return { leader, finalize };
}

test("finalize does not raise the level past a failed conversion", async (t) => {
  const { leader, finalize } = await upgraded(t, true);
  for (const confirm of [false, true]) await assert.rejects(finalize(confirm), /be converted/);
  t.mock.getter(leader.jobLevel, "pause", () => ({ message: "c is away", remedy: "start c" }));
  await assert.rejects(finalize(true), { code: "UNAVAILABLE", message: /c is away: start c/ });
  assert.equal(leader.replica.levels.current, BASE_LEVEL);
});

test("finalize needs no conversion if the log has no jobs", async (t) => {
  const { leader, finalize } = await upgraded(t, false);
  await finalize(true);
  assert.equal(leader.replica.levels.current, JOB_TABLE_LEVEL);
});

for (const options of [{ jobId: "1" }, { delayMs: 3_600_000 }]) {
  test(`feature-level-max stops a server whose log has a ${Object.keys(options).join()}`, async (t) => {
    const cluster = new TestCluster(t);
    const held = { featureLevelMax: BASE_LEVEL };
    await (await cluster.start(0, held)).close();
    await (await cluster.start(0, held)).close();
    const agent = await cluster.start(0);
    {
      await using client = connect(agent.rpcAddress);
      await client.createTopic("jobs");
      await client.topic("jobs").produce({ value: "job" }, options);
    }
    await agent.close();
    await assert.rejects(cluster.start(0, held), {
      code: "CONFIGURATION",
      message: /^--feature-level-max is 9, but .* need feature level 10: remove that setting/,
    });
    await cluster.start(0, { featureLevelMax: JOB_TABLE_LEVEL });
  });
}
