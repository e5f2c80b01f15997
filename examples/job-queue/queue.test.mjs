import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestServer } from "proglog/testing";
import { openQueue } from "./queue.mjs";
import { scenarios } from "./scenarios.mjs";

for (const { name, run, expected } of scenarios) {
  test(name, async (t) => {
    const server = await startTestServer({ clock: "manual", failOnError: true });
    t.after(() => server.close());
    assert.deepEqual(await run(await openQueue(server.client(), "jobs")), expected);
  });
}
