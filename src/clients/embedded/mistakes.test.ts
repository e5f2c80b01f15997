import assert from "node:assert/strict";
import { test } from "node:test";
import { makeFolder } from "../../../test/support/program.ts";
import { openLog } from "./open-log.ts";

test("openLog() describes an argument that is not a path", async () => {
  await assert.rejects(openLog({ dir: "data" } as never), {
    code: "INVALID_ARGUMENT",
    message: /a directory path.*not an object/,
  });
});

test("openLog() rejects a retention limit that is not a number", async (t) => {
  await assert.rejects(openLog(makeFolder(t), { retentionMs: "7d" as never }), {
    code: "INVALID_ARGUMENT",
    message: /retentionMs .*milliseconds.*"7d"/,
  });
});
