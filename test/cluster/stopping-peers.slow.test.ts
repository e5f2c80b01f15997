/** A server that stops answers the appends that other servers have forwarded to it. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { TestContext } from "node:test";

import type { Agent } from "../../src/agent/index.ts";
import { Deferred, ProglogError } from "../../src/base/index.ts";
import { startCluster, until } from "../support/cluster.ts";
import { HeldSyncs } from "../support/held-syncs.ts";
import { bytes } from "../support/log-server.ts";

describe("a server that stops", { concurrency: true }, () => {
  test("does not claim that a record was not appended if it cannot commit it", async (t) => {
    const { leader, follower, syncs } = await led(t);
    const { outcome } = await heldAppend(follower, leader, syncs);
    const closing = leader.close();
    const error = await outcome;
    assert.deepEqual([error?.code, error?.notAppended], ["UNAVAILABLE", false]);
    syncs.release();
    await closing;
  });

  test("first answers the appends that were forwarded to it", async (t) => {
    const { leader, follower, syncs } = await led(t);
    const { outcome } = await heldAppend(follower, leader, syncs);
    // Gossip is the last part that stops before the port.
    const close = leader.membership.close.bind(leader.membership);
    t.mock.method(leader.membership, "close", () => close().then(() => syncs.release()));
    await leader.close();
    assert.equal(await outcome, undefined);
  });

  test("answers them also if it is elected only after its stop has begun", async (t) => {
    const { cluster, leader, follower, syncs } = await led(t);
    const hasLeft = new Deferred<void>();
    const mayEnd = new Deferred<void>();
    t.after(() => mayEnd.resolve());
    const close = follower.membership.close.bind(follower.membership);
    t.mock.method(follower.membership, "close", async () => {
      await close();
      hasLeft.resolve();
      await mayEnd.promise;
      syncs.release();
    });
    const closing = follower.close();
    await hasLeft.promise;
    await cluster.lead(follower);
    const { outcome } = await heldAppend(leader, follower, syncs).finally(() => mayEnd.resolve());
    assert.equal(await outcome, undefined);
    await closing;
  });
});

async function led(t: TestContext) {
  const syncs = new HeldSyncs();
  t.after(() => syncs.release());
  const cluster = await startCluster(t, 3, { optionsFor: () => ({ disk: syncs.disk }) });
  const leader = await cluster.untilLed();
  const follower = cluster.agents.find((agent) => agent !== leader) ?? assert.fail();
  return { cluster, leader, follower, syncs };
}

/** Resolves when the leader has a forwarded append, which it cannot commit before `syncs.release`. */
async function heldAppend(follower: Agent, leader: Agent, syncs: HeldSyncs) {
  await follower.replica.readBarrier();
  const { lastIndex } = leader.replica.status;
  syncs.hold();
  const outcome = follower.commitLog.append({ value: bytes("perhaps") }, {}).then(
    () => undefined,
    (caught: unknown) => ProglogError.from(caught),
  );
  await until(() => leader.replica.status.lastIndex > lastIndex, "the entry does not arrive");
  return { outcome };
}
