import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster } from "./cluster.ts";

test("a deposed leader does not acknowledge a setting that only its own log still has", async () => {
  await using cluster = await Cluster.start();
  const old = await cluster.leader();
  const set = (ms: string) =>
    ({ kind: "set", name: "orders", settings: { "retention.ms": ms } }) as const;
  await cluster.wait(old.running.appends.changeTopic({ ...set("1000000"), kind: "create" }));
  await cluster.wait(old.running.appends.changeTopic(set("1000000")));
  await cluster.caughtUp(old);
  cluster.isolate(old.id);
  const others = cluster.servers.map(({ id }) => id).filter((id) => id !== old.id);
  const next = await cluster.leader(...others);
  await cluster.wait(next.running.appends.changeTopic(set("2000000")));
  assert.ok(old.running.appends.isLeading, "it has not noticed the election yet");
  const [outcome] = await cluster.wait(
    Promise.allSettled([old.running.appends.changeTopic(set("1000000"))]),
  );
  assert.equal(outcome.status, "rejected");
  assert.equal((outcome.reason as { notAppended: boolean }).notAppended, true);
});

test("a deposed leader does not acknowledge a retention that only its own log still has", async () => {
  await using cluster = await Cluster.start();
  const old = await cluster.leader();
  const long = { retentionBytes: 0, retentionMs: 2_000_000 };
  const short = { retentionBytes: 0, retentionMs: 1_000_000 };
  await cluster.wait(old.running.retention.set(long));
  const { lastIndex } = old.running.status;
  await cluster.wait(old.running.retention.set(long));
  assert.equal(old.running.status.lastIndex, lastIndex, "the same rule needs no entry");
  await cluster.caughtUp(old);
  cluster.isolate(old.id);
  const others = cluster.servers.map(({ id }) => id).filter((id) => id !== old.id);
  const next = await cluster.leader(...others);
  await cluster.wait(next.running.retention.set(short));
  assert.ok(old.running.appends.isLeading, "it has not noticed the election yet");
  const [outcome] = await cluster.wait(Promise.allSettled([old.running.retention.set(long)]));
  assert.equal(outcome.status, "rejected");
});
