/** An abandoned group that blocks a job id is named by both clients, and by the status. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as browser from "../../src/clients/browser/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";

const HOUR_MS = 3_600_000;

test("a duplicate and the status name an abandoned group", async (t) => {
  const server = await startTestServer({ clock: "manual" });
  t.after(() => server.close());
  const client = server.client();
  const url = server.httpUrl;
  await client.createTopic("reports");
  await client.createGroup("legacy", { topic: "reports" });
  const topic = client.topic("reports");
  const job = [{ value: "sales" }, { jobId: "nightly" }] as const;
  await topic.produce(...job);
  await topic.consumer("renderer", { follow: false }).run(() => undefined);
  const results = [
    await topic.produce(...job),
    await topic.typed<string>().produce("sales", job[1]),
    await browser
      .connect(url)
      .topic("reports")
      .produce(...job),
  ];
  assert.deepEqual(
    results.map(({ heldBy }) => heldBy),
    ["legacy", "legacy", "legacy"],
  );
  const status = async () => (await fetch(`${url}/v1/status`)).text();
  await server.advance(23 * HOUR_MS);
  assert.doesNotMatch(await status(), /job-ids-blocked/);
  await server.advance(HOUR_MS + 1);
  assert.match(await status(), /job-ids-blocked.*idle group legacy has held job ids in reports/);
  await client.deleteGroup("legacy");
  assert.doesNotMatch(await status(), /job-ids-blocked/);
});
