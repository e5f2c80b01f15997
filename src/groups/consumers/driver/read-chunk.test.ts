import assert from "node:assert/strict";
import { test } from "node:test";
import { RecordCache } from "./record-cache.ts";
import { readChunk } from "./read-chunk.ts";

test("a read that outlasts the leadership does not blame the server's memory", async () => {
  const cache = new RecordCache({ meter: { bytesMax: 1e9 } } as never);
  cache.close();
  const read = readChunk(cache, { lowestOffset: 0 } as never, 0, {
    readBytes: 1,
    sender: {} as never,
  });
  await assert.rejects(read, { code: "UNAVAILABLE", message: /^the leader changed/ });
});
