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
