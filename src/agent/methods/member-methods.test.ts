import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { Clock } from "#base";
import type { Replica } from "#cluster/replica";
import { LeadershipTransfers } from "../cluster/leadership-transfer.ts";
import { MemberMethods } from "./member-methods.ts";

const STOPPED: Clock = { now: () => 0, monotonic: () => 0, after: () => () => undefined };

test("a transfer waits for a promotion that the leader has not applied yet", async () => {
  const [a, b] = ["a", "b"].map((name, at) => ({ name, replicaId: at + 1 }));
  let changed = (): void => undefined;
  const replica = {
    replicaId: 1,
    leader: a,
    status: { configuration: { voters: [a], learners: [b] } },
    consensus: { timeoutMs: 250 },
    onChange: (listener: () => void) => {
      changed = listener;
      return () => undefined;
    },
  };
  const transfers = new LeadershipTransfers(replica as unknown as Replica, STOPPED);
  const { handlers } = new MemberMethods({ replica, transfers } as never);
  const answer = handlers.TransferLeadership?.({ to: "b" }, undefined, undefined);
  await nextTurn();
  replica.status.configuration = { voters: [a, b], learners: [] };
  replica.leader = b;
  changed();
  assert.deepEqual(await answer, { leader: "b" });
});
