/** An application can retry opening an embedded log, so a failed attempt must not leak descriptors. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32 } from "node:zlib";
import { FaultDisk } from "../../sim/disk/index.ts";
import { seededRandom } from "../../src/base/index.ts";
import { appendBatch, DIRECTORY, openOn, prepare } from "./workload.ts";

async function diskWith(state: "new" | "closed" | "killed"): Promise<FaultDisk> {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await prepare(disk);
  if (state === "new") return disk;
  const log = await openOn(disk);
  for (let count = 0; count < 5; count++) {
    appendBatch(log, ["x".repeat(600)]);
    await log.sync();
  }
  if (state === "closed") await log.close();
  return disk.kill("none");
}

for (const state of ["new", "closed", "killed"] as const) {
  test(`a ${state} log that fails to open leaves no file open, whichever disk call failed`, async () => {
    const original = await diskWith(state);
    const healthy = original.clone();
    const log = await openOn(healthy);
    const calls = [...healthy.calls];
    await log.close();
    let failures = 0;
    for (const [at, { kind, path }] of calls.entries()) {
      if (kind === "close") continue;
      const disk = original.clone();
      disk.inject({ nth: at + 1 }, { error: "EIO" });
      await openOn(disk).then(
        (opened) => opened.close(),
        () => failures++,
      );
      assert.deepEqual(disk.openFiles, [], `after ${kind} of ${path}, call ${at + 1}`);
    }
    assert.ok(failures > 0);
  });
}

test("a state file of a later version is closed when it is rejected", async () => {
  const disk = await diskWith("closed");
  const header = Buffer.alloc(56);
  header.write("PLRS");
  header.writeUInt32LE(99, 4);
  header.writeUInt32LE(crc32(header.subarray(12), crc32(header.subarray(4, 8))), 8);
  const file = await disk.open(`${DIRECTORY}/raft.state`, "write");
  await file.write(header, 0);
  await file.close();
  await assert.rejects(openOn(disk), { code: "UNSUPPORTED_FORMAT", message: /version 99/ });
  assert.deepEqual(disk.openFiles, []);
});
