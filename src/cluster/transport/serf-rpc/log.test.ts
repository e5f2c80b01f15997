import assert from "node:assert/strict";
import { test } from "node:test";
import { silentObserver, systemClock } from "#base";
import { IpcLog } from "./log.ts";

test("a name cannot add a line to `serf monitor`, or control its terminal", () => {
  const log = new IpcLog(silentObserver, systemClock);
  log.log("info", "member.joined", { name: "a\nb\u001b[2J\u009b" });
  const lines: string[] = [];
  log.follow("info", (line) => lines.push(line));
  assert.match(lines.join(), /proglog: member\.joined name=a\\nb\\u001b\[2J\\u009b$/);
});
