import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { root } from "../../test/support/root.ts";

test("a process does not end before all parts have stopped, even if one only waits for a timer", async () => {
  const program = `
    import { StopStack } from "./src/agent/stop-stack.ts";
    import { systemClock } from "./src/base/index.ts";
    const parts = new StopStack();
    parts.started(async () => console.log("the log is closed"));
    parts.started(() => new Promise((resolve) => void systemClock.after(50, resolve)));
    await parts.stop();
  `;
  const args = ["--import", "tsx", "--input-type=module", "--eval", program];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: root });
  assert.equal(stdout, "the log is closed\n");
});
