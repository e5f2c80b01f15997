import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import * as browser from "../../../src/clients/browser/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { AgentProcess } from "../support/agent.ts";
import { installRelease } from "./upgrade.ts";

const JOB = { jobId: "later" };
const TOO_OLD = /newer than 0\.8\.0/;

test("0.8.0 rejects the calls of an admin page, which work on its jobs after the upgrade", async (t) => {
  const folder = makeFolder(t);
  const { main } = installRelease(folder, "0.8.0");
  const dataDir = join(folder, "data");
  {
    await using server = new AgentProcess({ dataDir, main });
    await using client = connect(await server.ready);
    await client.createTopic("jobs", { priorities: true });
    const jobs = client.topic("jobs");
    await jobs.produce({ value: "done" }, { priority: "low" });
    await jobs.consumer("g", { follow: false }).run(() => undefined);
    await jobs.produce({ value: "queued" });
    await jobs.produce({ value: "later" }, { ...JOB, delayMs: 3_600_000, priority: "high" });
    for (const each of [client, browser.connect(`http://${await server.ready}`)]) {
      const topic = each.topic("jobs");
      await assert.rejects(topic.jobState("g", JOB, { record: true }), { code: "UNKNOWN_METHOD" });
      await assert.rejects(topic.jobs("g", { state: "finished" }).next(), TOO_OLD);
      await assert.rejects(topic.pending(JOB), TOO_OLD);
      await assert.rejects(topic.reschedule(JOB, { delayMs: 0 }), TOO_OLD);
      await assert.rejects(topic.tryCancel(JOB), TOO_OLD);
      await assert.rejects(topic.cancel(JOB), TOO_OLD);
    }
    const page = await client.jobPage("g", { topic: "jobs", state: "waiting", only: "delayed" });
    assert.deepEqual(
      page.jobs.map(({ status }) => status.jobId),
      ["later"],
    );
    server.signal("SIGTERM");
    assert.equal(await server.ended, 0);
  }
  await using server = new AgentProcess({ dataDir });
  await using client = connect(await server.ready);
  const jobs = client.topic("jobs");
  const { priority, record } = await jobs.jobState("g", JOB, { record: true });
  assert.deepEqual([priority, record?.text()], ["high", "later"]);
  const { value: finished } = await jobs.jobs("g", { state: "finished" }).next();
  assert.deepEqual([finished?.priority, finished?.record.text()], ["low", "done"]);
  assert.equal(await jobs.tryCancel(JOB), true);
});
