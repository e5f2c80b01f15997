import assert from "node:assert/strict";
import { test } from "node:test";
import { makeFolder } from "../../../test/support/program.ts";
import { openLog } from "./open-log.ts";
import { warnings } from "./warnings.ts";

test("openLog() describes an argument that is not a path", async () => {
  await assert.rejects(openLog({ dir: "data" } as never), {
    code: "INVALID_ARGUMENT",
    message: /a directory path.*not an object/,
  });
});

test("openLog() warns of a retention limit that is not a number", async (t) => {
  const once = t.mock.method(warnings, "once", () => undefined);
  await using _log = await openLog(makeFolder(t), { retentionMs: "7d" as never });
  assert.match(
    String(once.mock.calls[0]?.arguments[0]),
    /retentionMs .* is ignored.*milliseconds.*"7d"/,
  );
});
