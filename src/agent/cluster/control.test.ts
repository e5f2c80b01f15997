import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError } from "../../base/index.ts";
import { AgentControl } from "./control.ts";
import type { AgentControlDeps } from "./control.ts";

test("commands for a topic are not forwarded to a leader of an earlier version", async () => {
  const topicsRefusal = new ProglogError("UNAVAILABLE", "topics need a newer version on b");
  const deps = {
    replica: { decides: false, leader: { name: "b", replicaId: 2 }, topicsRefusal },
    calls: { handle: () => undefined, call: () => assert.fail("the leader was called") },
  };
  const control = new AgentControl(deps as unknown as AgentControlDeps);
  const asked = [
    control.ask("CreateTopic", { name: "orders", partitions: 1, settings: {} }),
    control.ask("DeleteTopic", { name: "orders" }),
    control.ask("DeleteBefore", { offset: 1, log: "orders" }),
    control.ask("SetRetention", { retentionBytes: 1, retentionMs: 1, log: "orders" }),
  ];
  for (const answer of asked) await assert.rejects(answer, { message: topicsRefusal.message });
});

test("an error about an unknown command names the leader that has an earlier version", async () => {
  const unknown = new ProglogError("UNKNOWN_METHOD", 'this version has no method "ListGroups"');
  const deps = {
    replica: { decides: false, leader: { name: "b", replicaId: 2 } },
    calls: { handle: () => undefined, call: () => Promise.reject(unknown) },
  };
  const control = new AgentControl(deps as unknown as AgentControlDeps);
  const answer = control.ask("ListGroups", { prefix: "", limit: 0 });
  await assert.rejects(answer, {
    code: "UNKNOWN_METHOD",
    message: "the leader b does not know ListGroups",
  });
});

test("a command for another partition of default is not forwarded", async () => {
  const deps = {
    replica: { decides: false, leader: { name: "b", replicaId: 2 } },
    calls: { handle: () => undefined, call: () => assert.fail("the leader was called") },
  };
  const control = new AgentControl(deps as unknown as AgentControlDeps);
  await assert.rejects(control.ask("DeleteBefore", { offset: 3, partition: 7 }), {
    code: "UNKNOWN_LOG",
  });
});
