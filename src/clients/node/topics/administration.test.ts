import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "#base";
import type { Calls } from "../calls.ts";
import { adminPorts } from "./administration.ts";

test("a change of a topic invalidates each cache of that topic, even if its outcome is unknown", async () => {
  const forgotten: string[] = [];
  const cache = (name: string) => ({
    forget: (topic: string) => forgotten.push(`${name} ${topic}`),
  });
  const calls = {
    attempts: () => Promise.reject(new ProglogError("DEADLINE_EXCEEDED", "no response")),
    counts: cache("counts"),
    priorities: cache("priorities"),
  };
  const ports = adminPorts(calls as unknown as Calls);
  await assert.rejects(ports.call("DeleteTopic", { name: "jobs" }, undefined), /no response/);
  assert.deepEqual(forgotten, ["counts jobs", "priorities jobs"]);
});
