import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { diskError, FaultDisk } from "../../../../sim/disk/index.ts";
import { seededRandom } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import { retryingDisk } from "./descriptor-retry.ts";
import { unreadable } from "./disk-errors.ts";

const SHORTAGES = ["EMFILE", "ENFILE", "ENOMEM", "EAGAIN"] as const;

async function diskWithFile(): Promise<FaultDisk> {
  const disk = new FaultDisk({ random: seededRandom(1) });
  const file = await disk.open("/a", "create");
  await file.write(Buffer.from("abc"), 0);
  await file.close();
  return disk;
}

for (const error of SHORTAGES) {
  test(`every call except an fsync is repeated after ${error}`, async () => {
    const disk = await diskWithFile();
    let endShortage = (): void => undefined;
    const wait = (): Promise<void> => {
      endShortage();
      return Promise.resolve();
    };
    const patient = retryingDisk(disk, { wait });
    const repeated = async <T>(call: () => Promise<T>): Promise<T> => {
      const shortage = disk.inject({ always: true }, { error });
      endShortage = (): void => {
        if (shortage.hits === 3) shortage.remove();
      };
      const result = await call();
      assert.equal(shortage.hits, 3);
      return result;
    };
    const file = await repeated(() => patient.open("/a", "write"));
    const into = Buffer.alloc(3);
    assert.equal(await repeated(() => file.read(into, 0)), 3);
    assert.equal(into.toString(), "abc");
    await repeated(() => file.write(Buffer.from("de"), 3));
    assert.equal(await repeated(() => file.size()), 5);
    await repeated(() => file.truncate(4));
    disk.inject({ kind: "sync" }, { error });
    await assert.rejects(file.sync(), { code: error });
    await file.close();
    await repeated(() => patient.rename("/a", "/b"));
    assert.deepEqual(await repeated(() => patient.list("/")), ["b"]);
    await repeated(() => patient.free("/"));
    await repeated(() => patient.unlink("/b"));
    await repeated(() => patient.makeDirectory("/c"));
  });
}

test("other errors are thrown at once", async () => {
  const disk = await diskWithFile();
  disk.inject({ kind: "open" }, { error: "EIO" });
  const patient = retryingDisk(disk, { wait: () => assert.fail("unexpected wait") });
  await assert.rejects(patient.open("/a", "read"), { code: "EIO" });
});

test("a failed fsync of a directory is not repeated", async () => {
  const disk = await diskWithFile();
  const failed = Object.assign(new Error("ENOMEM"), { code: "ENOMEM", syscall: "fsync" });
  let calls = 0;
  const syncDirectory = (): Promise<void> => Promise.reject((calls++, failed));
  const patient = retryingDisk(Object.assign(Object.create(disk) as FaultDisk, { syncDirectory }), {
    wait: () => Promise.resolve(),
  });
  await assert.rejects(patient.syncDirectory("/"), failed);
  assert.equal(calls, 1);
});

test("a persistent shortage is reported after five minutes", async () => {
  const disk = await diskWithFile();
  disk.inject({ kind: "open", always: true }, { error: "ENFILE" });
  let waitedMs = 0;
  const wait = (ms: number): Promise<void> => Promise.resolve(void (waitedMs += ms));
  await assert.rejects(retryingDisk(disk, { wait }).open("/a", "read"), { code: "ENFILE" });
  assert.ok(waitedMs >= baseLimits.shortageWaitMs && waitedMs < 2 * baseLimits.shortageWaitMs);
});

test("a spare descriptor is released only for a lack of descriptors, and used at once", async () => {
  for (const [error, expected] of [
    ["EMFILE", { freed: 2, waits: 1 }],
    ["ENOMEM", { freed: 0, waits: 3 }],
  ] as const) {
    const disk = await diskWithFile();
    const shortage = disk.inject({ kind: "open", always: true }, { error });
    const counts = { freed: 0, waits: 0 };
    const patient = retryingDisk(disk, {
      freeSpare: () => counts.freed < 2 && ++counts.freed > 0,
      wait: () => {
        counts.waits += 1;
        if (shortage.hits === 3) shortage.remove();
        return Promise.resolve();
      },
    });
    await patient.open("/a", "read");
    assert.deepEqual(counts, expected);
  }
});

test("a read that fails because of a shortage is `UNAVAILABLE`, not `DATA_LOSS`", () => {
  assert.equal(unreadable(diskError("EMFILE", "open", "/a")).code, "UNAVAILABLE");
  assert.equal(unreadable(diskError("EIO", "read", "/a")).code, "DATA_LOSS");
});

test("a log continues in a process without free descriptors", (t) => {
  if (process.platform === "win32") {
    t.skip("Windows has no such limit");
    return;
  }
  const directory = mkdtempSync(join(tmpdir(), "proglog-descriptors-"));
  try {
    const program = fileURLToPath(new URL("../testing/descriptors-used-up.ts", import.meta.url));
    // The module loader opens many files at the same time. The program then uses up the rest.
    const limited = 'ulimit -n 500 && exec "$0" --import tsx "$@"';
    const { stdout, stderr, status } = spawnSync(
      "sh",
      ["-c", limited, process.execPath, program, join(directory, "log")],
      { encoding: "utf8" },
    );
    assert.equal(status, 0, stderr);
    assert.deepEqual(JSON.parse(stdout), { segments: 29, read: 200, refusedToOthers: "EMFILE" });
  } finally {
    rmSync(directory, { recursive: true });
  }
});
