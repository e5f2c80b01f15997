import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Deferred, type GroupProgress, type TopicState } from "#base";
import { assignment, Lab } from "../kafka/core/testing/lab.ts";
import { RemovalFence } from "./removal-fence.ts";
import { GroupRetentionGuard, type GroupRetentionGuardOptions } from "./retention-guard.ts";

const TOPICS = [
  { id: 1, name: "orders" },
  { id: 2, name: "payments" },
] as TopicState[];
const NAMES = new Set(TOPICS.map(({ name }) => name));
const PROGRESS: GroupProgress = { group: "billing", offset: 10 };

const UNSETTLED = [{ group: "", offset: 0, lettersFrom: 0 }];

/** One native group has made `PROGRESS` in every topic. There are no Kafka groups. */
function setUp(pendingEntries: Uint8Array[] = []): {
  fence: RemovalFence;
  guard: GroupRetentionGuard;
} {
  const fence = new RemovalFence();
  const workers = { progressIn: () => [PROGRESS], whenCommitted: (run: () => unknown) => run() };
  const table = { readersOf: () => [] };
  const groups = { table, coordinator: { table, pendingEntries } };
  const kafka = { use: (run: (loaded: unknown) => unknown) => run(groups) };
  const options = { fence, consumers: { table: workers }, kafka };
  return {
    fence,
    guard: new GroupRetentionGuard(options as unknown as GroupRetentionGuardOptions),
  };
}

/** The progress in each topic on which retention would base a removal. */
async function plannedProgress(guard: GroupRetentionGuard): Promise<unknown> {
  let progress: unknown;
  await guard.removing("all", NAMES, (progressOf) => {
    progress = TOPICS.map((topic) => progressOf(topic, 0));
    return Promise.resolve();
  });
  return progress;
}

test("retention sees no progress in a topic while it is pinned", async () => {
  const { fence, guard } = setUp();
  const duringReset = await fence.pinning("orders", () => plannedProgress(guard));
  assert.deepEqual(duringReset, [UNSETTLED, [PROGRESS]]);
  assert.deepEqual(await plannedProgress(guard), [[PROGRESS], [PROGRESS]]);
});

test("retention sees no progress in a topic while a first assignment is being committed", async () => {
  const lab = new Lab();
  lab.isSlow = true;
  const { id: memberId } = lab.enter();
  lab.sync(memberId, 1, { assignments: [{ memberId, assignment: assignment("orders") }] });
  const { guard } = setUp(lab.entries.map(({ payload }) => payload));
  assert.deepEqual(await plannedProgress(guard), [UNSETTLED, [PROGRESS]]);
});

test("only a lookup of all groups needs the Kafka groups", async () => {
  const consumers = { table: { progressIn: () => [PROGRESS] } };
  const options = { consumers, kafka: { running: { table: undefined } } };
  const guard = new GroupRetentionGuard(options as unknown as GroupRetentionGuardOptions);
  await assert.rejects(guard.estimate("all"), /not loaded yet/);
  const progressOf = await guard.estimate("workers");
  assert.deepEqual(
    TOPICS.map((topic) => progressOf(topic, 0)),
    [[PROGRESS], [PROGRESS]],
  );
});

test("a change waits for a proposed removal from its topic", async () => {
  const { fence, guard } = setUp();
  const committed = new Deferred<void>();
  const removal = guard.removing("all", new Set(["orders"]), () => committed.promise);
  const started: string[] = [];
  const changes = [...NAMES].map((name) =>
    fence.pinning(name, () => Promise.resolve(started.push(name))),
  );
  await nextTurn();
  assert.deepEqual(started, ["payments"]);
  committed.resolve();
  await Promise.all([removal, ...changes]);
  assert.deepEqual(started, ["payments", "orders"]);
});
