import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { makeFolder, runProgram } from "../support/program.ts";
import { clockEnvironment, setClock } from "./clocks.ts";

const DAY_MS = 86_400_000;

test("a shifted clock reaches the code of the bundle", (t) => {
  const file = join(makeFolder(t), "clock");
  setClock(file, 2 * DAY_MS);
  const cwd = join(import.meta.dirname, "..", "..", "dist", "bundle");
  const args = ["--eval", 'console.log(String(require("./real-timers.js").now()))'];
  const nowMs = Number(runProgram(process.execPath, args, { cwd, env: clockEnvironment(file) }));
  assert.ok(nowMs > Date.now() + DAY_MS, `${nowMs}`);
});
