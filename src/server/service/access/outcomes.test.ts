import assert from "node:assert/strict";
import { test } from "node:test";
import { ProglogError, settingsForOutcomes } from "#base";
import type { TopicState } from "#base";
import type { Tails } from "../index.ts";
import { tailsOf } from "../targets.ts";
import type { CallAccess, Caller } from "./call-access.ts";
import { type Authorizer, Gate } from "./gate.ts";
import { OPERATIONS } from "./permissions.ts";

const NAME = "pay.g.outcomes";
const QUEUE = { id: 1, name: "pay", settings: {}, partitionCount: 1 };

/** A queue with outcomes, and a client that has permissions only for the queue. */
function sceneOf(): { readonly all: Map<string, TopicState>; readonly access: CallAccess } {
  const all = new Map<string, TopicState>([["pay", QUEUE]]);
  const topics = {
    named: (name: string) => all.get(name),
    withId: (id: number) => [...all.values()].find((each) => each.id === id),
  };
  all.set(NAME, { ...QUEUE, id: 2, name: NAME, settings: settingsForOutcomes(QUEUE, topics) });
  const caller: Caller = {
    subject: "worker",
    peer: "",
    rejection: (_actions, topic) =>
      topic === "pay" ? undefined : new ProglogError("PERMISSION_DENIED", "denied"),
    rejectionEverywhere: () => undefined,
    isAllowedByName: () => false,
    isDeniedFor: () => false,
    isDeniedSomewhere: () => false,
  };
  const authorizer = { onChange: () => () => undefined } as unknown as Authorizer;
  const gate = new Gate({ authorizer, topics });
  return { all, access: gate.accessOf(caller, OPERATIONS.consume, "Consume") };
}

test("outcomes have neither the queue's produce, nor the permissions of a recreated queue", () => {
  const { all, access } = sceneOf();
  assert.equal(access.allows(NAME), true);
  assert.equal(access.withPermission(OPERATIONS.produce).allows(NAME), false);
  all.set("pay", { ...QUEUE, id: 3 });
  assert.equal(access.allows(NAME), false);
});

test("a read that waits for the leader does not get a client's topic that replaces the outcomes", async () => {
  const { all, access } = sceneOf();
  const topics = {
    partition: () => ({ topicId: 3 }),
    readBarrier: () => Promise.resolve(all.set(NAME, { ...QUEUE, id: 3, name: NAME })),
  };
  const tails = { topics, of: () => ({}) } as unknown as Tails;
  const request = { log: NAME, linearizable: true };
  const read = tailsOf(tails, request, access, () => new AbortController().signal);
  await assert.rejects(Promise.resolve(read), { code: "PERMISSION_DENIED" });
});
