/** The result of `produce()` means one job, even if another job gets its offset. */
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { test, type TestContext } from "node:test";
import kafkajs from "kafkajs";
import type { AgentConfig } from "../../src/agent/index.ts";
import * as browser from "../../src/clients/browser/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import type { JobPosition } from "../../src/clients/node/index.ts";
import { append, ArchivedServers, untilArchived } from "../support/archived-server.ts";
import { startCluster, until } from "../support/cluster.ts";
import { succeeds } from "../support/server.ts";

const GROUP = "payer";
const JOB = { value: "job" };
const SEGMENT_BYTES = 64 * 1024;

/** Servers with a queue in `topic`. They use the archive only if their settings name it. */
function setUp(t: TestContext, topic = "jobs") {
  const servers = new ArchivedServers(t);
  const start = async (name: string, settings: Partial<AgentConfig> = {}) => {
    const defaults = { archive: "", fsync: "relaxed", segmentBytes: SEGMENT_BYTES } as const;
    const agent = await servers.start(name, { ...defaults, ...settings });
    const client = connect(agent.rpcAddress);
    t.after(() => client.close());
    const jobs = client.topic(topic, { create: true });
    const drain = () => jobs.consumer(GROUP, { follow: false }).run(() => undefined);
    return {
      agent,
      client,
      jobs,
      drain,
      cli: (...args: string[]) => succeeds([...args, "--address", agent.rpcAddress]),
      finishOne: async () => {
        const result = await jobs.produce(JOB);
        await drain();
        return JSON.parse(JSON.stringify(result)) as JobPosition;
      },
      /** All jobs must have ended. Their waits share one request. */
      statesOf: async (...positions: JobPosition[]) => {
        const states = await Promise.all(positions.map((each) => jobs.jobState(GROUP, each)));
        assert.deepEqual(
          await Promise.all(positions.map((each) => jobs.waitForJob(GROUP, each))),
          states,
        );
        return states.map(({ state }) => state).join(" ");
      },
    };
  };
  const restore = (from: string, name: string, ...flags: string[]) =>
    succeeds(["restore", servers.path(from), "--data-dir", servers.path(name), ...flags]);
  return { servers, start, restore };
}

for (const topic of ["jobs", "default"]) {
  test(`a restored cluster knows only the jobs in its backup: ${topic}`, async (t) => {
    const { servers, start, restore } = setUp(t, topic);
    const a = await start("a");
    const unrelated = await (await start("unrelated")).finishOne();
    const early = await a.finishOne();
    const waiting = await a.jobs.produce(JOB);
    await a.cli("backup", servers.path("first"));
    const lost = await a.jobs.produce(JOB);
    const inLostTopic = await a.client.topic("late", { create: true }).produce(JOB);
    await Promise.all([restore("first", "b"), restore("first", "twin")]);
    const b = await start("b", { nodeName: "b" });
    assert.equal((await b.jobs.jobState(GROUP, waiting)).state, "waiting");
    assert.equal((await b.client.topic("late").jobState(GROUP, inLostTopic)).state, "unknown");
    const ofB = await b.finishOne();
    const ofTwin = await (await start("twin", { nodeName: "b" })).finishOne();
    assert.deepEqual([ofB.offset, ofTwin.offset], [lost.offset, lost.offset]);
    assert.equal(b.agent.replica.levels.current, a.agent.replica.levels.current);

    await b.cli("backup", servers.path("second"));
    const lostLater = await b.finishOne();
    await restore("second", "c");
    const filling = await start("c");
    // After a roll, the next start finds the lineage only in a `.side` file.
    await append(filling.agent, ...["x", "y", "z"].map((each) => each.repeat(SEGMENT_BYTES)));
    await filling.agent.close();
    const c = await start("c");
    await c.finishOne();
    for (const { statesOf } of [b, c]) {
      assert.equal(
        await statesOf(early, waiting, ofB, { offset: lost.offset }, lost, ofTwin, unrelated),
        "finished finished finished finished unknown unknown unknown",
      );
    }
    assert.equal(await c.statesOf(lostLater), "unknown");
  });
}

test("jobs keep their state through take-overs of an archive, and in a restore to an earlier point", async (t) => {
  const { servers, start, restore } = setUp(t);
  const archiving = { archive: servers.archive, archiveRestore: true };
  const a = await start("a", archiving);
  const early = await a.finishOne();
  const index = a.agent.replica.consensus.commitIndex;
  const late = await a.finishOne();
  await untilArchived(a.agent);
  await a.agent.close();
  // This owner never writes to the archive.
  await restore("archive", "unused", "--take-over");
  await restore("archive", "b", "--take-over");
  const b = await start("b", archiving);
  const ofB = await b.finishOne();
  await untilArchived(b.agent);
  await b.agent.close();
  const c = await start("c", archiving);
  assert.equal(await c.statesOf(early, late, ofB), "finished finished finished");

  await restore("archive", "past", "--to-index", String(index));
  const past = await start("past");
  assert.equal((await past.finishOne()).offset, late.offset);
  assert.equal((await past.finishOne()).offset, ofB.offset);
  assert.equal(await past.statesOf(early, late, ofB), "finished unknown unknown");
});

test("a wait that spans a recovery ends as unknown, and a server that joins later agrees", async (t) => {
  const { servers, start } = setUp(t);
  const first = await start("a", { nodeName: "a" });
  const early = await first.finishOne();
  await first.agent.close();
  cpSync(servers.path("a"), servers.path("stale"), { recursive: true });
  await succeeds(["cluster", "recover", servers.path("stale"), "--yes"]);
  const recovered = await start("stale");
  const replacement = await recovered.finishOne();
  await recovered.agent.close();

  const a = await start("a");
  const lost = await a.jobs.produce(JOB);
  assert.equal(lost.offset, replacement.offset);
  const waited = a.jobs.waitForJob(GROUP, lost);
  assert.equal((await a.jobs.jobState(GROUP, lost)).state, "waiting");
  await a.agent.close();
  const { agent, cli } = await start("stale", {
    rpcPort: Number(a.agent.rpcAddress.split(":")[1]),
  });
  assert.equal((await waited).state, "unknown");

  const b = await start("b", { nodeName: "b", startJoinAddrs: [agent.gossipAddress] });
  await until(() => agent.replica.status.configuration.voters.length === 2, "b is no voter");
  await cli("cluster", "transfer-leader", "--to", "b");
  assert.equal(await b.statesOf(early, lost, replacement), "finished unknown finished");
});

test("every kind of produce() tells a job from its successor in a recreated topic", async (t) => {
  const cluster = await startCluster(t, 2, { settings: { fsync: "relaxed" } });
  const follower = cluster.agents.find(({ replica }) => !replica.isLeading) ?? assert.fail();
  const { rpcAddress } = follower;
  await using client = connect(rpcAddress);
  const web = browser.connect(`http://${rpcAddress}`);
  const jobs = client.topic("jobs");
  const all = { partition: "all" } as const;
  const headers = { a: "", b: "", c: "", d: "", e: "" };
  const fill = async (): Promise<JobPosition[]> => {
    await client.createTopic("jobs");
    const first = await jobs.produce(JOB, { expectedOffset: 0 });
    const others = await Promise.all([
      jobs.produce(JOB),
      jobs.typed<string>().produce("job"),
      client.topic("jobs", all).produce(JOB),
      web.topic("jobs").produce(JOB),
      web.topic("jobs").produce({ ...JOB, headers }),
      web.topic("jobs", all).produce(JOB),
    ]);
    return [first, ...others];
  };
  const lost = await fill();
  await client.deleteTopic("jobs");
  const current = await fill();
  await jobs.consumer(GROUP, { follow: false }).run(() => undefined);
  for (const [state, positions] of Object.entries({ unknown: lost, finished: current })) {
    for (const topic of [jobs, jobs.typed(), web.topic("jobs"), web.topic("jobs", all)]) {
      const calls = positions.flatMap((each) => [
        topic.jobState(GROUP, each),
        topic.waitForJob(GROUP, each),
      ]);
      for (const status of await Promise.all(calls)) assert.equal(status.state, state);
    }
    const job = ["--topic", "jobs", "--offset", "0", "--receipt", positions[0]?.receipt ?? ""];
    assert.equal(
      await succeeds(["group", "job", GROUP, ...job, "--address", rpcAddress]),
      `${state}\n`,
    );
  }
  assert.deepEqual(await web.topic("jobs", all).produceAll([JOB]), [{ partition: 0, offset: 7 }]);

  await t.test("an invalid receipt fails only its own call", async () => {
    const valid = jobs.waitForJob(GROUP, JSON.parse('{"offset":0,"receipt":null}') as JobPosition);
    await assert.rejects(jobs.waitForJob(GROUP, { offset: 0, receipt: "x" }), /"receipt" must be/);
    assert.equal((await valid).state, "finished");
    const query = `topic=jobs&group=${GROUP}&offset=0&receipt=x`;
    assert.equal((await fetch(`http://${rpcAddress}/v1/jobs/state?${query}`)).status, 400);
  });
});

test("a finished job stays finished after its deletion from a partition with transactions", async (t) => {
  const { agent, client, jobs, finishOne, statesOf } = await setUp(t).start("a", {
    kafkaPort: "auto",
  });
  const before = await jobs.produce(JOB);
  const brokers = [agent.kafkaAddress ?? ""];
  const kafka = new kafkajs.Kafka({ brokers, logLevel: kafkajs.logLevel.NOTHING });
  const producer = kafka.producer({ transactionalId: "t" });
  t.after(() => producer.disconnect());
  await producer.connect();
  const transaction = await producer.transaction();
  await transaction.send({ topic: "jobs", messages: [JOB] });
  await transaction.abort();
  const after = await finishOne();
  const skipped = await jobs.produce(JOB);
  await client.truncateTopic("jobs");
  assert.equal(after.offset, 3);
  assert.equal(
    await statesOf(before, after, { offset: 1 }, skipped),
    "finished finished unknown unknown",
  );
});
