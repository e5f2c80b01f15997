import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { succeeds } from "../../support/server.ts";
import { AgentProcess } from "../support/agent.ts";

const RECORD = { value: "job" };
const LATER = { delayMs: 3_600_000 };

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
