import assert from "node:assert/strict";
import { closeSync, openSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { makeFolder } from "../../../../test/support/program.ts";
import { encodeBatch, ENTRY_TYPE, sameThread } from "#base";
import { encodeFrames, encodeParts } from "../index.ts";
import { scanWindow } from "./window-scan.ts";

test("overlapping scans of two files get only their own batches", async (t) => {
  const folder = makeFolder(t);
  const scans = ["a", "b"].map((name) => {
    const value = Buffer.from(`<log ${name}>`.padEnd(2_000));
    const entries = Array.from({ length: 300 }, (_, at) => {
      const batch = encodeBatch([{ value }], { nowMs: 1, baseOffset: at, leaderEpoch: 1 });
      const payload = encodeParts([{ topicId: 5, partition: 0, batch }]);
      const type = ENTRY_TYPE.topicRecords;
      return {
        type,
        index: at + 10,
        term: 1,
        baseOffset: 0,
        recordCount: 0,
        appendedAt: 1,
        payload,
      };
    });
    const { bytes } = encodeFrames(entries);
    writeFileSync(join(folder, name), bytes);
    const file = openSync(join(folder, name), "r");
    return { file, position: 0, endPosition: bytes.length, wanted: undefined };
  });
  // The first round leaves memory for the second.
  for (let round = 0; round < 2; round++) {
    const found = await Promise.all(scans.map((input) => sameThread.run(scanWindow, input)));
    const names = found.map(({ bytes }) => [
      ...new Set(
        Buffer.from(bytes)
          .toString("latin1")
          .match(/<log .>/g),
      ),
    ]);
    assert.deepEqual(names, [["<log a>"], ["<log b>"]]);
  }
  for (const { file } of scans) closeSync(file);
});
