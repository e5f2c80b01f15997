import assert from "node:assert/strict";
import { test } from "node:test";
import { CONTROL_METHODS } from "#api/codecs";
import { Deferred, ProglogError, silentObserver } from "#base";
import { FakeClock, isPending } from "../../cluster/replica/testing/harness.ts";
import type { CallAccess } from "#server/service";
import type { Cluster } from "../cluster/cluster.ts";
import { LeadershipTransfers } from "../cluster/leadership-transfer.ts";
import { erasureMethods } from "./erasure-methods.ts";
import { decodeForwardedCall } from "./forwarded-call.ts";
import { LeaderMethods } from "./leader-methods.ts";
import type { LeaderMethodsDeps } from "./leader-methods.ts";
import { MemberMethods } from "./member-methods.ts";

const LEADER = {
  decides: true,
  isLeading: true,
  consensus: { timeoutMs: 250 },
  onChange: () => () => undefined,
};

test("each method needs exactly one handler", async () => {
  const methods = new LeaderMethods({
    replica: LEADER,
    transfers: { admit: (call: () => unknown) => call() },
    readGrants: { settle: () => Promise.resolve() },
    calls: { handle: () => undefined },
    observer: silentObserver,
    clock: new FakeClock(),
  } as unknown as LeaderMethodsDeps);
  methods.register({ DeleteTopic: () => ({}) });
  assert.deepEqual(await methods.ask("DeleteTopic", { name: "orders" }), {});
  assert.throws(() => methods.register({ DeleteTopic: () => ({}) }), /DeleteTopic has only one/);
  assert.throws(() => methods.assertComplete(), /a handler for GetStatus/);
});

test("an error about an unknown command names the leader", async () => {
  const unknown = new ProglogError("UNKNOWN_METHOD", 'this version has no method "ListGroups"');
  const deps = {
    replica: { decides: false, leader: { name: "b", replicaId: 2 } },
    calls: { handle: () => undefined, call: () => Promise.reject(unknown) },
    clock: new FakeClock(),
  };
  const control = new LeaderMethods(deps as unknown as LeaderMethodsDeps);
  const answer = control.ask("ListGroups", { prefix: "", limit: 0 });
  await assert.rejects(answer, {
    code: "UNKNOWN_METHOD",
    message: "the leader b does not support ListGroups",
  });
});

test("the leader knows which topics the client of a forwarded erasure may administer", async () => {
  let answer: (payload: Uint8Array, from: object) => Promise<Uint8Array> = () => assert.fail();
  const seen: boolean[][] = [];
  const erase = (_topic: unknown, _what: unknown, administers: (topic: string) => boolean) => {
    seen.push(["shop", "salaries"].map(administers));
    return Promise.resolve({ records: 0, deadLetters: 0, removedRecords: 0, incomplete: [] });
  };
  const leader = {
    replica: LEADER,
    transfers: { admit: (call: () => unknown) => call() },
    readGrants: { settle: () => Promise.resolve() },
    calls: { handle: (_name: string, handler: typeof answer) => (answer = handler) },
    observer: { log: () => undefined },
    clock: new FakeClock(),
    gate: {
      callerAt: (subject: string) => ({ subject }),
      accessOf: (caller: { subject: string }) => ({
        caller,
        allows: (topic: string) => topic === caller.subject,
      }),
    },
  };
  new LeaderMethods(leader as unknown as LeaderMethodsDeps).register(
    erasureMethods({ eraseKey: erase, eraseRange: erase }, silentObserver),
  );
  const follower = new LeaderMethods({
    replica: { decides: false, leader: { name: "b", replicaId: 2 } },
    calls: {
      handle: () => undefined,
      call: (_to: unknown, _name: string, payload: Uint8Array) => answer(payload, { replicaId: 1 }),
    },
    clock: new FakeClock(),
  } as unknown as LeaderMethodsDeps);
  const access = { caller: { subject: "shop", peer: "" } } as CallAccess;
  await follower.ask("EraseKey", { log: "shop", key: "k" }, access);
  await follower.ask("EraseRecords", { log: "shop", from: 0, to: 1 }, access);
  assert.deepEqual(seen, [
    [true, false],
    [true, false],
  ]);
});

test("a command for another partition of default is rejected", async () => {
  const deps = {
    replica: LEADER,
    calls: { handle: () => undefined },
  };
  const control = new LeaderMethods(deps as unknown as LeaderMethodsDeps);
  await assert.rejects(control.ask("DeleteBefore", { offset: 3, partition: 7 }), {
    code: "UNKNOWN_LOG",
  });
});

/** The leader `a` with the voters `b` and `c`. `onAttempt` returns the id of the leader after an attempt. */
function transferring(
  onAttempt: (count: number) => number,
  target = { silentMs: 0, keepsPace: true },
) {
  const voters = ["a", "b", "c"].map((name, at) => ({ name, replicaId: at + 1 }));
  const attempts: number[] = [];
  const clock = new FakeClock();
  const replica = {
    replicaId: 1,
    decides: true,
    isLeading: true,
    leader: voters[0],
    status: { configuration: { voters, learners: [] } },
    levels: {},
    members: {
      isCaughtUp: () => true,
      silentMs: () => target.silentMs,
      keepsPace: () => target.keepsPace,
    },
    onChange: () => () => undefined,
    appends: { notLeader: () => new ProglogError("NOT_LEADER", "another server leads") },
    consensus: {
      timeoutMs: 250,
      transferLeadership: (to: number) => {
        replica.leader = voters[onAttempt(attempts.push(to)) - 1];
        replica.decides = replica.isLeading = replica.leader === voters[0];
      },
    },
  };
  const forwarded: string[] = [];
  const call = (_to: unknown, _method: string, payload: Uint8Array) => {
    const { name } = decodeForwardedCall(payload);
    forwarded.push(name);
    const { encodeResponse } = CONTROL_METHODS.TransferLeadership;
    return Promise.resolve(name === "DeleteTopic" ? Buffer.of() : encodeResponse({ leader: "b" }));
  };
  const transfers = new LeadershipTransfers(replica as unknown as Cluster["replica"], clock);
  const deps = {
    replica,
    transfers,
    readGrants: { settle: () => Promise.resolve() },
    clock,
    observer: silentObserver,
    calls: { handle: () => undefined, call },
  };
  const control = new LeaderMethods(deps as unknown as LeaderMethodsDeps);
  control.register(new MemberMethods({ replica, transfers } as unknown as Cluster).handlers);
  const transfer = async (to: string, signal?: AbortSignal): Promise<string> => {
    const answer = control.ask("TransferLeadership", { to }, undefined, signal);
    for (let step = 0; step < 1_000 && (await isPending(answer)); step++) clock.advance(50);
    assert.ok(!(await isPending(answer)), "the transfer does not end");
    return (await answer).leader;
  };
  return { attempts, transfer, control, transfers, forwarded };
}

test("a transfer tries again, and without a target tries one voter after another", async () => {
  const named = transferring((count) => (count < 4 ? 1 : 2));
  assert.deepEqual([await named.transfer("b"), named.attempts], ["b", [2, 2, 2, 2]]);
  const any = transferring((count) => (count < 3 ? 1 : 2));
  assert.deepEqual([await any.transfer(""), any.attempts], ["b", [2, 3, 2]]);
});

test("a transfer continues at a third server that wins the election", async () => {
  assert.equal(await transferring(() => 3).transfer("b"), "b");
});

test("appends wait for no attempt with a silent target, and for one with a target that is behind", async () => {
  const silent = transferring(() => 1, { silentMs: 60_000, keepsPace: true });
  await assert.rejects(silent.transfer("b"), /b could not take over in time/);
  const behind = transferring(() => 1, { silentMs: 0, keepsPace: false });
  await assert.rejects(behind.transfer("b"), /b could not take over in time/);
  assert.deepEqual([silent.attempts, behind.attempts], [[], [2]]);
});

test("a transfer makes no attempt after the deadline of its caller", async () => {
  const deadline = new AbortController();
  const { attempts, transfer } = transferring((count) => {
    if (count === 2) deadline.abort();
    return 1;
  });
  await assert.rejects(transfer("b", deadline.signal), { code: "UNAVAILABLE" });
  assert.equal(attempts.length, 2);
});

test("a transfer and a stop wait for running commands, and later ones go to the next leader", async () => {
  for (const isStop of [false, true]) {
    const { attempts, control, transfers, forwarded } = transferring(() => 2);
    const deletion = new Deferred<object>();
    const begun: string[] = [];
    control.register({ DeleteTopic: ({ name }) => (begun.push(name), deletion.promise) });
    const running = control.ask("DeleteTopic", { name: "running" });
    assert.ok(await isPending(running));
    const transfer = isStop ? transfers.handOver() : control.ask("TransferLeadership", {});
    assert.ok(await isPending(transfer));
    const later = control.ask("DeleteTopic", { name: "later" });
    assert.ok(await isPending(later));
    assert.deepEqual(attempts, []);
    deletion.resolve({});
    await Promise.all([running, transfer, later]);
    assert.deepEqual([attempts, begun, forwarded], [[2], ["running"], ["DeleteTopic"]]);
  }
});

test("a command that does not end prevents no transfer", async () => {
  const { control, transfer } = transferring(() => 2);
  control.register({ DeleteTopic: () => new Deferred<object>().promise });
  assert.ok(await isPending(control.ask("DeleteTopic", { name: "endless" })));
  assert.equal(await transfer("b"), "b");
});

test("commands and a stop do not wait while no voter can take over", async () => {
  const { control, transfers } = transferring(() => 1, { silentMs: 60_000, keepsPace: true });
  control.register({ DeleteTopic: () => ({}) });
  assert.ok(await isPending(control.ask("TransferLeadership", {})));
  await control.ask("DeleteTopic", { name: "orders" });
  await transfers.handOver();
});
