import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";

const PROGRAM = `
  import { letHeapGrow } from ${JSON.stringify(new URL("./heap-growth.ts", import.meta.url))};
  letHeapGrow();
  // V8 derives its limits from the live data, of which a server has about as much.
  globalThis.live = Array.from({ length: 500_000 }, (_, n) => ({ n }));
  gc();
  for (let n = 0; n < 4_000; n++) {
    Buffer.allocUnsafeSlow(512 * 1024);
    await new Promise(setImmediate);
  }
`;

const skip = process.versions.node.startsWith("25.") && "Node 25 has no flag for this";

test("2 GB of short-lived buffers need few full garbage collections", { skip }, () => {
  const flags = ["--import=tsx", "--expose-gc", "--trace-gc", "--input-type=module"];
  // Otherwise the count depends on when other threads get a processor.
  const args = [...flags, "--single-threaded-gc", "--eval", PROGRAM];
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: "utf8" });
  assert.equal(status, 0, stderr);
  assert.doesNotMatch(stderr, /flag/);
  const collections = stdout.match(/Mark-Compact/g)?.length ?? 0;
  assert.ok(collections >= 1 && collections < 10, `${collections} full collections`);
});

test("an idle process collects the buffers of a burst", () => {
  const program = `
    import { mock } from "node:test";
    import { collectAfterBursts } from ${JSON.stringify(new URL("./garbage.ts", import.meta.url))};
    let [check, utilization] = [undefined, 1];
    mock.method(globalThis, "setInterval", (listener) => ((check = listener), { unref() {} }));
    mock.method(performance, "eventLoopUtilization", () => ({ utilization }));
    collectAfterBursts();
    const keptAfterChecks = () => {
      for (let n = 0; n < 3; n++) check();
      return process.memoryUsage().arrayBuffers > 40e6;
    };
    globalThis.burst = Buffer.alloc(48e6, 1);
    gc();
    globalThis.burst = undefined;
    const whileBusy = keptAfterChecks();
    utilization = 0;
    console.log(JSON.stringify([whileBusy, keptAfterChecks()]));
  `;
  const args = ["--import=tsx", "--expose-gc", "--input-type=module", "--eval", program];
  const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: "utf8" });
  assert.equal(stdout.trim(), "[true,false]", stderr);
});
