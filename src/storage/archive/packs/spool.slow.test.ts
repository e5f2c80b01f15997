import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, readdirSync, rmSync, statfsSync, writeSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { after, describe, test, type TestContext } from "node:test";
import { Server } from "../../../../test/archive/log-program.ts";
import { ORDERS, orders } from "../../../../test/archive/writer-rig.ts";
import { pretendFuseSpace } from "../../../../test/support/fuse-space.ts";
import { skipUnless } from "../../../../test/support/require.ts";
import { root } from "../../../../test/support/root.ts";
import * as limits from "../limits.ts";
import { verifyArchive } from "../restore/verify.ts";
import { MemoryStore } from "../testing/memory-store.ts";
import { runBackup, runOneTimeBackup } from "../writer/backup.ts";
import type { BackupSource } from "./source.ts";
import { canSpoolIn, PackSpool, TMPFS } from "./spool.ts";
import { receivePack } from "./stream.ts";

// The temporary directory of tests can be a tmpfs.
const cache = join(root, "node_modules", ".cache");
mkdirSync(cache, { recursive: true });
const folder = mkdtempSync(join(cache, "proglog-spool-"));
after(() => rmSync(folder, { recursive: true }));
const spoolDirectories = [join(folder, "missing"), folder];
const HELD_BYTES_MAX = limits.spoolMemoryBytesMax + limits.spoolBlockBytes;

async function watchWrites(t: TestContext) {
  const any = await open(import.meta.filename);
  await any.close();
  const { mock } = t.mock.method(Object.getPrototypeOf(any) as FileHandle, "write");
  return {
    mock,
    files: () => [...new Set(mock.calls.map((call) => call.this as FileHandle))],
    sizeBytes: () => mock.callCount() * limits.spoolBlockBytes,
  };
}

const needsDisk = skipUnless(statfsSync(folder).type !== TMPFS, "a checkout outside a tmpfs");

describe("a pack spool", needsDisk, () => {
  const content = randomBytes(3_000_000);
  const fill = async (spool: PackSpool): Promise<PackSpool> => {
    for (let at = 0; at < content.length; at += 700_001) {
      await spool.add(content.subarray(at, at + 700_001));
    }
    return spool;
  };

  test("is an encrypted file without a name, and detects its damage", async (t) => {
    const writes = await watchWrites(t);
    const spool = await PackSpool.with({ spoolDirectories }, fill);
    t.after(() => spool.close());
    for (const pass of ["first", "second"]) {
      assert.ok(content.equals(await buffer(spool.chunks())), pass);
    }
    const [file = assert.fail("it has no file")] = writes.files();
    const stored = await file.readFile();
    assert.ok(content.length - stored.length <= HELD_BYTES_MAX);
    assert.ok(!content.includes(stored.subarray(0, 32)));
    assert.deepEqual(readdirSync(folder), []);
    writeSync(file.fd, Buffer.of(stored.readUInt8(9) ^ 1), 0, 1, 9);
    await assert.rejects(buffer(spool.chunks()), { code: "UNAVAILABLE", retryable: false });
  });

  test("keeps in memory what no disk accepts", async (t) => {
    const { mock } = await watchWrites(t);
    mock.mockImplementationOnce(() => Promise.reject(new Error("ENOSPC")), 1);
    for (const count of [1, 2]) {
      const spool = await PackSpool.with(
        { spoolDirectories: spoolDirectories.slice(0, count) },
        fill,
      );
      assert.ok(content.equals(await buffer(spool.chunks())));
      await spool.close();
    }
  });

  for (const [freeBytes, isUsed] of [
    [limits.spoolFreeBytesMin, true],
    [limits.spoolFreeBytesMin / 2, false],
  ] as const) {
    test(`${isUsed ? "uses" : "avoids"} a FUSE mount with ${freeBytes} free bytes`, async (t) => {
      pretendFuseSpace(t, freeBytes);
      assert.equal(await canSpoolIn([folder]), isUsed);
    });
  }

  test("closes its file if no pack is built", async (t) => {
    const writes = await watchWrites(t);
    await PackSpool.with({ spoolDirectories }, (spool) => fill(spool).then(() => undefined));
    await assert.rejects(
      PackSpool.with({ spoolDirectories }, (spool) => fill(spool).then(() => assert.fail())),
    );
    assert.deepEqual(
      writes.files().map(({ fd }) => fd),
      [-1, -1],
    );
  });

  test("holds the packs of backups and erasures until they are uploaded", async (t) => {
    const program = orders(1);
    for (let at = 0; at < 30; at++) program.append(ORDERS, 700);
    const server = await (await Server.open({ segmentBytesMax: 2 ** 24 })).follow(program);
    const own = server.source();
    const source: BackupSource = {
      barrier: () => own.barrier(),
      cursorAt: (index) => own.cursorAt(index),
      newState: () => own.newState(),
      pack: (from, last, options) => receivePack(own.stream(from, last), from, options),
    };
    const writes = await watchWrites(t);
    const check = async (
      store: MemoryStore,
      { totalBytes }: { totalBytes: number },
    ): Promise<void> => {
      assert.ok(totalBytes > HELD_BYTES_MAX && totalBytes - writes.sizeBytes() <= HELD_BYTES_MAX);
      assert.deepEqual(
        writes.files().map(({ fd }) => fd),
        [-1],
      );
      await verifyArchive({ store });
      writes.mock.resetCalls();
    };
    const store = new MemoryStore();
    const output = new MemoryStore();
    await check(output, await runOneTimeBackup({ output, source, spoolDirectories }));
    await check(store, await runBackup({ store, source, spoolDirectories }));
    program.erase(ORDERS, 5, 6);
    await server.follow(program);
    await check(store, await runBackup({ store, source, spoolDirectories }));
  });

  test("is known to be impossible without a usable directory", async () => {
    assert.deepEqual(
      [await canSpoolIn(spoolDirectories.slice(0, 1)), await canSpoolIn(spoolDirectories)],
      [false, true],
    );
  });
});
