import assert from "node:assert/strict";
import { test } from "node:test";
import { CONSUMERS_TOPIC, Deferred } from "../../../src/base/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { valuesIn } from "../../support/stored-state.ts";
import { until } from "../kafka/tools/until.ts";
import { proglog } from "../support/agent.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { commandOf, installRelease, PRESENT, type Version } from "./upgrade.ts";

const GROUP = "workers";
const JOBS = Array.from({ length: 12 }, (_, at) => `job-${at}`);

/** For each entry that ends with a state record behind a job: whether the job has an id. */
async function combinedEntriesIn(dataDir: string, version: Version): Promise<boolean[]> {
  const lines = (await commandOf(version, "log", "dump", dataDir)).trim().split("\n");
  return lines.flatMap((line) => {
    const { parts = [] } = JSON.parse(line) as { parts?: { topic: string }[] };
    const topics = parts.map(({ topic }) => topic);
    const isCombined = topics.includes("jobs") && topics.at(-1) === CONSUMERS_TOPIC;
    return isCombined ? [topics[0] === CONSUMERS_TOPIC] : [];
  });
}

test("leases that the last release has stored with their jobs continue after the migration", async (t) => {
  const folder = makeFolder(t);
  const older = installRelease(folder);
  await using cluster = await ClusterProcesses.start({ folder, count: 2, main: older.main });
  const lead = (at: number): Promise<unknown> =>
    until(`server-${at} leads`, async () => {
      if ((await cluster.leader()) === at) return true;
      const address = cluster.addresses[at] ?? assert.fail();
      await proglog(address, "cluster", "transfer-leader", "--to", `server-${at}`);
      return undefined;
    });
  assert.equal(await cluster.end(0, "SIGTERM"), 0);
  cluster.install(0, PRESENT.main);
  await cluster.run(0);
  await lead(1);

  await using client = connect(cluster.addresses.join(","));
  await client.createTopic("jobs");
  const jobs = client.topic("jobs");
  const statesOf = async (): Promise<string[]> => {
    const reports = await Promise.all(JOBS.map((_, offset) => jobs.jobState(GROUP, { offset })));
    return [...new Set(reports.map(({ state }) => state))];
  };
  const started: string[] = [];
  const mayEnd = new Deferred<void>();
  t.after(() => mayEnd.resolve());
  const consumer = jobs.consumer(GROUP);
  const running = consumer.run(
    (job) => {
      started.push(`${job.text()}, attempt ${job.attempt}`);
      return mayEnd.promise;
    },
    { concurrency: JOBS.length },
  );
  for (const [offset, value] of JOBS.entries()) {
    await jobs.produce({ value }, offset % 2 === 0 ? {} : { jobId: value });
    await until("the job runs", () => Promise.resolve(started[offset]));
    // This round trip gives the worker's next poll the time to arrive.
    assert.equal((await jobs.jobState(GROUP, { offset })).state, "active");
  }

  assert.equal(await cluster.end(1, "SIGTERM"), 0);
  const haveIds = await combinedEntriesIn(cluster.dataDir(1), older);
  t.diagnostic(`${haveIds.length} of ${JOBS.length} jobs share the entry of their lease`);
  assert.deepEqual(new Set(haveIds), new Set([false, true]));
  cluster.install(1, PRESENT.main);
  await cluster.run(1);

  // The leases are still running, so the next leader must know them, and so must its successor.
  for (const at of [0, 1]) {
    await lead(at);
    assert.deepEqual(await statesOf(), ["active"]);
  }
  assert.equal((await jobs.produce({ value: "again" }, { jobId: "job-11" })).duplicate, true);
  mayEnd.resolve();
  await until("all jobs finish", async () => (await statesOf()).join() === "finished" || undefined);
  await Promise.all([consumer.close(), running]);
  assert.deepEqual(
    started,
    JOBS.map((job) => `${job}, attempt 1`),
  );
  assert.deepEqual(await valuesIn(client, "jobs"), JOBS);
});
