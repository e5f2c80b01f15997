import assert from "node:assert/strict";
import { syncBuiltinESMExports } from "node:module";
import { test } from "node:test";
import zlib from "node:zlib";
import { checksumOf } from "./pack.ts";

test("the checksum of frames passes only bytes to crc32, because Deno rejects other arrays", (t) => {
  const { mock } = t.mock.method(zlib, "crc32");
  syncBuiltinESMExports();
  t.after(() => {
    mock.restore();
    syncBuiltinESMExports();
  });
  checksumOf({ bytes: new Uint8Array(16), entries: [], positions: [0, 8] }, 0);
  const [data] = mock.calls[0]?.arguments ?? [];
  assert.deepEqual(data, new Uint8Array(16));
});
