import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { makeFolder } from "../../../test/support/program.ts";
import { DebugFiles } from "./debug-files.ts";

test("files that can no longer be written are reported once, and the server continues", (t) => {
  const folder = join(makeFolder(t), "debug");
  const events: string[] = [];
  const files = new DebugFiles(
    folder,
    () => "metrics",
    (_level, event) => events.push(event),
  );
  rmSync(folder, { recursive: true });
  files.exporter.export([], () => undefined);
  files.close();
  assert.deepEqual(events, ["debug-telemetry.write-failed"]);
});

test("metrics that cannot be rendered are reported, and the server continues", (t) => {
  const events: string[] = [];
  const render = (): string => {
    throw new Error("EMFILE: too many open files");
  };
  new DebugFiles(makeFolder(t), render, (_level, event) => events.push(event)).close();
  assert.deepEqual(events, ["debug-telemetry.write-failed"]);
});
