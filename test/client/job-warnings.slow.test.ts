/** Calls about jobs that would otherwise do less than the caller expects, without saying so. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as browser from "../../src/clients/browser/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { startServer } from "../support/server.ts";

test("settings in create, and cancelJob of a result below level 8, warn and name the fix", async (t) => {
  const { rpcAddress } = await startServer(t, { fsync: "relaxed", featureLevelMax: 7 });
  const node = connect(rpcAddress);
  t.after(() => node.close());
  const web = browser.connect(`http://${rpcAddress}`);
  const warnings: string[] = [];
  t.mock.method(process, "emitWarning", (text: string) => void warnings.push(text));
  t.mock.method(console, "warn", (text: string) => void warnings.push(text));
  for (const [name, client] of Object.entries({ node, web })) {
    const jobs = (client as typeof node).topic(name, { create: { priorities: true } as never });
    await jobs.produce({ value: "job" });
    assert.match(warnings.splice(0).join(), /use createTopic/);
    const delayed = await jobs.produce({ value: "job" }, { delayMs: 3_600_000 });
    assert.equal(await jobs.cancelJob("g", delayed), false);
    assert.match(warnings.splice(0).join(), /use cancel\(result\.id\)/);
    await jobs.cancel(delayed.id);
    assert.equal((await node.delayed(name)).count, 0);
  }
});
