/** Calls about jobs that would otherwise do less than the caller expects, without saying so. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as browser from "../../src/clients/browser/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { startServer } from "../support/server.ts";

test("settings in create, and cancelJob of a result without a receipt, are rejected with the fix", async (t) => {
  const { rpcAddress } = await startServer(t, { fsync: "relaxed" });
  const node = connect(rpcAddress);
  t.after(() => node.close());
  const web = browser.connect(`http://${rpcAddress}`);
  for (const [name, each] of Object.entries({ node, web })) {
    const client = each as typeof node;
    assert.throws(
      () => client.topic(name, { create: { priorities: true } as never }),
      /use createTopic/,
    );
    const jobs = client.topic(name, { create: true });
    await jobs.produce({ value: "job" });
    const delayed = await jobs.produce({ value: "job" }, { delayMs: 3_600_000 });
    await assert.rejects(
      jobs.cancelJob("g", { ...delayed, receipt: undefined }),
      /use cancel\(result\.id\)/,
    );
    await jobs.cancel(delayed.id);
    assert.equal((await node.delayed(name)).count, 0);
  }
});
