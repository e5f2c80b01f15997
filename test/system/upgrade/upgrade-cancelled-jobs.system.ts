import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import * as browser from "../../../src/clients/browser/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { AgentProcess } from "../support/agent.ts";
import { installRelease } from "./upgrade.ts";

test("0.7.0 takes no id for an offset, and its clients read a cancelled job as unknown", async (t) => {
  const folder = makeFolder(t);
  const old = installRelease(folder, "0.7.0");
  const dataDir = join(folder, "data");
  for (const release of [{ main: old.main }, { flags: ["--feature-level-max", "7"] }]) {
    await using server = new AgentProcess({ dataDir, ...release });
    await using client = connect(await server.ready);
    const jobs = client.topic("jobs", { create: true });
    await jobs.produce({ value: "job" });
    await jobs.consumer("g", { follow: false }).run(() => undefined);
    const waiting = await jobs.produce({ value: "job" });
    for (const each of [client, browser.connect(`http://${await server.ready}`)]) {
      const topic = each.topic("jobs");
      await assert.rejects(
        topic.cancelJob("g", waiting),
        release.main === undefined ? /feature-level-max/ : { code: "UNKNOWN_METHOD" },
      );
      for (const call of ["jobState", "waitForJob"] as const) {
        const answer = await topic[call]("g", { jobId: "a" }).then(({ state }) => state, String);
        assert.match(answer, /^unknown$|earlier version|upgrade/i);
      }
    }
    server.signal("SIGTERM");
    assert.equal(await server.ended, 0);
  }
  await using server = new AgentProcess({ dataDir });
  await using client = connect(await server.ready);
  assert.equal(await client.topic("jobs").cancelJob("g", { offset: 3 }), true);
  const current = browser.connect(`http://${await server.ready}`).topic("jobs");
  assert.equal((await current.jobState("g", { offset: 3 })).state, "cancelled");
  assert.equal((await current.waitForJob("g", { offset: 3 })).state, "cancelled");
  const url = pathToFileURL(old.client);
  const node = (await import(url.href)) as { connect: typeof connect };
  const web = (await import(new URL("../browser/index.js", url).href)) as typeof browser;
  await using released = node.connect(await server.ready);
  for (const each of [released, web.connect(`http://${await server.ready}`)]) {
    assert.equal((await each.topic("jobs").jobState("g", { offset: 3 })).state, "unknown");
    assert.equal((await each.topic("jobs").waitForJob("g", { offset: 3 })).state, "unknown");
  }
});
