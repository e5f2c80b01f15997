import fs from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import type { TestContext } from "node:test";

const FUSE_TYPE = 0x65735546;
const FRAGMENT_BYTES = 4096;

/** Makes `statfs` describe a mount of Docker Desktop, whose `bsize` is 256 times the unit of `bavail`. */
export function pretendFuseSpace(t: TestContext, freeBytes: number): void {
  const stats = { type: FUSE_TYPE, bsize: 2 ** 20, bavail: freeBytes / FRAGMENT_BYTES };
  const { mock } = t.mock.method(fs, "statfs", () => Promise.resolve(stats));
  syncBuiltinESMExports();
  t.after(() => {
    mock.restore();
    syncBuiltinESMExports();
  });
}
