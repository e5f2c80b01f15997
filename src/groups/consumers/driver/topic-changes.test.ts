/** The log refuses an entry whose outputs or dead letters meet a changed topic, and all groups share the entry. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { partitionOfKey } from "#base";
import { bytes, DEAD_TOPIC, resultOf, withRig } from "./testing/rig.ts";
import type { Rig } from "./testing/rig.ts";

/** `change` begins 0, 1, … turns of the event loop after `call`, while a worker of another team waits. */
function besideAnotherTeam(
  prepare: (rig: Rig) => Promise<void>,
  call: (rig: Rig, result: ReturnType<typeof resultOf>) => Promise<void>,
  change: (rig: Rig, turns: number) => Promise<void>,
): Promise<void> {
  return withRig(async (rig) => {
    await rig.createTopic("news");
    await rig.produce(["a", "b", "c", "d"]);
    const poll = { topic: "news", group: "reader", maxLeases: 1, waitMs: 30_000 };
    const ofBob = rig.work(poll, { subject: "bob" });
    for (const [turns, lease] of (await rig.lease()).entries()) {
      await prepare(rig);
      const called = call(rig, resultOf(lease));
      for (let turn = 0; turn < turns; turn++) await nextTurn();
      await Promise.all([change(rig, turns), called]);
    }
    await rig.topics.append({ value: null }, { to: { topic: "news", partition: 0 } });
    assert.equal((await ofBob).leases.length, 1);
    assert.ok(!rig.events.includes("consumer.state-reloaded"));
  });
}

async function ensure(rig: Rig, topic: string): Promise<void> {
  if (rig.topics.named(topic) === undefined) await rig.createTopic(topic);
}

test("the deletion of a topic of dead letters fails no worker, and each record gets its letter", async () => {
  let rejected = 0;
  await besideAnotherTeam(
    (rig) => ensure(rig, DEAD_TOPIC),
    async (rig, result) => {
      rejected += 1;
      assert.deepEqual(await rig.report({ ...result, outcome: "reject" }), []);
      await rig.until(() => rig.counts["dead"] === rejected);
    },
    (rig) => rig.deleteTopic(DEAD_TOPIC),
  );
});

test("the deletion of the topic of an output fails only that record", async () => {
  const refusals: string[] = [];
  await besideAnotherTeam(
    (rig) => ensure(rig, "pages"),
    async (rig, result) => {
      const outputs = [{ topic: "pages", record: { value: null } }];
      refusals.push(...(await rig.report({ ...result, outputs })));
    },
    (rig) => rig.deleteTopic("pages"),
  );
  assert.deepEqual(new Set(refusals), new Set(["UNKNOWN_LOG"]));
});

test("an output is placed by its key among the partitions that its topic is getting", async () => {
  const key = bytes("k1");
  await besideAnotherTeam(
    (rig) => ensure(rig, "pages"),
    async (rig, result) => {
      const outputs = [{ topic: "pages", record: { key, value: null } }];
      assert.deepEqual(await rig.report({ ...result, outputs }), []);
      if (result.offset > 0) return;
      assert.equal((await rig.read("pages", partitionOfKey(key, 7))).length, 1);
    },
    (rig, turns) =>
      rig.replica.appends.changeTopic({ kind: "set", name: "pages", partitions: 7 + turns }),
  );
});
