import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

const PROGRAM = `
  import { watchForStall } from ${JSON.stringify(new URL("stall.ts", import.meta.url).href)};
  watchForStall(100);
  async function spin() {
    for (;;) await Promise.resolve();
  }
  void spin();
`;

test("a loop of promises ends the process, and is named", () => {
  const args = ["--import", "tsx", "--input-type=module", "--eval", PROGRAM];
  const { signal, stderr } = spawnSync(process.execPath, args, {
    encoding: "utf8",
    timeout: 60_000,
  });
  assert.equal(signal, "SIGKILL");
  assert.match(stderr, /^The event loop has been blocked for 100 ms\n(.*\n)*? +at spin /m);
});
