import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import * as browser from "../../../src/clients/browser/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { succeeds } from "../../support/server.ts";
import { until } from "../kafka/tools/until.ts";
import { AgentProcess } from "../support/agent.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { installRelease, PRESENT, replaceAll } from "./upgrade.ts";

const RECORD = { value: "job" };
const LATER = { delayMs: 3_600_000 };

test("every server rejects a jobId until the last one of 0.7.0 is upgraded, while delays work", async (t) => {
  const folder = makeFolder(t);
  const { main } = installRelease(folder, "0.7.0");
  await using cluster = await ClusterProcesses.start({ folder, main });
  await using client = connect(cluster.addresses.join(","));
  const jobs = client.topic("jobs", { create: true });
  const delay = (id: string) =>
    until("a delay is accepted", () => jobs.produce(RECORD, { id, ...LATER }));
  const early = await delay("early");
  await replaceAll(
    cluster,
    PRESENT,
    () => delay("during"),
    async (_, rest) => {
      if (rest.length !== 1) return;
      for (const [at, address] of cluster.addresses.entries()) {
        await using only = cluster.only(at);
        for (const options of [{ jobId: "a" }, { jobId: "a", ...LATER }]) {
          await assert.rejects(only.topic("jobs").produce(RECORD, options), /upgrade all servers/);
          const overHttp = browser.connect(`http://${address}`).topic("jobs");
          await assert.rejects(overHttp.produce(RECORD, options), /upgrade all servers|job_id/);
        }
      }
    },
  );
  const first = await until("a jobId is accepted", () => jobs.produce(RECORD, { jobId: "a" }));
  assert.deepEqual([first.offset, (await client.delayed("jobs")).count], [0, 2]);
  assert.equal((await jobs.jobState("g", early)).state, "unknown");
  assert.equal((await jobs.jobState("g", await delay("late"))).state, "waiting");
});

test("a restore keeps the ids in its backup, and mistakes no lost job for a new one", async (t) => {
  const folder = makeFolder(t);
  const backup = join(folder, "backup");
  const dataDir = join(folder, "restored");
  await using original = new AgentProcess({ dataDir: join(folder, "data") });
  await using before = connect(await original.ready);
  const addThree = (jobs: ReturnType<typeof before.topic>, id: string) =>
    Promise.all([
      jobs.produce(RECORD, { jobId: id }),
      jobs.produce(RECORD, { jobId: `later ${id}`, ...LATER }),
      jobs.produce(RECORD, { id, dedupeId: id, ...LATER }),
    ]);
  const kept = await addThree(before.topic("jobs", { create: true }), "kept");
  await succeeds(["backup", backup, "--address", await original.ready]);
  const lost = await addThree(before.topic("jobs"), "lost");
  await succeeds(["restore", backup, "--data-dir", dataDir]);
  await using restored = new AgentProcess({ dataDir });
  await using after = connect(await restored.ready);
  const jobs = after.topic("jobs");
  assert.deepEqual(
    await addThree(jobs, "kept"),
    kept.map((job) => ({ ...job, duplicate: true })),
  );
  for (const { duplicate } of await addThree(jobs, "lost")) assert.equal(duplicate, false);
  for (const job of kept) assert.equal((await jobs.jobState("g", job)).state, "waiting");
  for (const job of lost) assert.equal((await jobs.jobState("g", job)).state, "unknown");
});
