import assert from "node:assert/strict";
import { test } from "node:test";
import { type Fields, SORTED_LEVEL, SPARSE_LEVEL, TOPICS_LEVEL } from "../../src/base/index.ts";
import { type Heard, hearing } from "../support/heard.ts";
import { Cluster } from "./cluster.ts";

/** Returns the rises that were logged since the last call. The leader's event is the one with a reason. */
function takeRises({ events, forget }: Heard): Fields[] {
  const rises = events.filter(({ event }) => event === "log.level-raised");
  forget();
  return rises.map(({ fields }) => fields).sort((a, b) => +("reason" in b) - +("reason" in a));
}

async function allCatchUp(cluster: Cluster): Promise<void> {
  await cluster.caughtUp(await cluster.leader());
}

test("each server logs a rise of the feature level once, the leader with its reason", async () => {
  const heard = hearing();
  await using cluster = await Cluster.start({ replica: { observer: heard.observer } });
  const { appends, levels } = (await cluster.leader()).running;
  await cluster.wait(appends.changeTopic({ kind: "create", name: "orders" }));
  await allCatchUp(cluster);
  const first = { previous_level: 0, feature_level: TOPICS_LEVEL };
  const reason = 'the creation of topic "orders"';
  assert.deepEqual(takeRises(heard), [{ ...first, reason }, first, first]);

  await cluster.wait(levels.raise(SORTED_LEVEL, "sorting"));
  await allCatchUp(cluster);
  const second = { previous_level: TOPICS_LEVEL, feature_level: SORTED_LEVEL };
  assert.deepEqual(takeRises(heard), [{ ...second, reason: "sorting" }, second, second]);

  for (const server of cluster.servers) await cluster.restart(server);
  await allCatchUp(cluster);
  assert.deepEqual(takeRises(heard), []);
});

test("a rise that is never committed is not logged", async () => {
  const heard = hearing();
  await using cluster = await Cluster.start({ replica: { observer: heard.observer } });
  const old = await cluster.leader();
  await cluster.caughtUp(old);
  cluster.isolate(old.id);
  const raising = old.running.levels.raise(SPARSE_LEVEL, "merging").catch(() => false);
  await cluster.leader(...cluster.servers.map(({ id }) => id).filter((id) => id !== old.id));
  assert.equal(old.running.levels.current, SPARSE_LEVEL);
  // This is what the commit of an earlier entry calls.
  old.running.levels.committed();
  cluster.heal();
  assert.equal(await cluster.wait(raising), false);
  await allCatchUp(cluster);
  assert.deepEqual([old.running.levels.current, takeRises(heard)], [0, []]);
});
