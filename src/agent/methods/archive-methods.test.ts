import assert from "node:assert/strict";
import { test } from "node:test";
import type { ControlRequest } from "#api/methods";
import { ProglogError } from "#base";
import type { Replica } from "#cluster/replica";
import { Gate, OPERATIONS } from "#server/service";
import type { Caller } from "#server/service";
import type { Log } from "#storage/log";
import { archiveMethods } from "./archive-methods.ts";

interface Situation {
  readonly isArchiveAbsent?: boolean;
  readonly deniedTopic?: string;
  readonly levelRefusal?: ProglogError;
}

/** Whether the 10 lost records of `orders` are given up. */
async function givesUp(
  request: Partial<ControlRequest<"GiveUpRecords">>,
  { isArchiveAbsent = false, deniedTopic, levelRefusal }: Situation = {},
): Promise<boolean | undefined> {
  const ranges = [{ topic: "orders", partition: 0, from: 5, to: 15 }];
  const loss = { ranges, records: 10, isArchiveAbsent, isGivenUp: false };
  const giveUp: Log["tiering"]["giveUp"] = async (decide) => ({
    ...loss,
    isGivenUp: await decide(loss),
  });
  const levels = {
    baseCommitted: () => (levelRefusal ? Promise.reject(levelRefusal) : Promise.resolve()),
  };
  const replica = { levels, status: { configuration: { voters: [] } } } as unknown as Replica;
  const isDeniedFor = (_: unknown, topic: string): boolean => topic === deniedTopic;
  const gate = new Gate({ authorizer: { onChange: () => undefined } as never });
  const caller = { subject: "ops", isDeniedFor } as unknown as Caller;
  const access = gate.accessOf(caller, OPERATIONS.administerCluster, "GiveUpRecords");
  const { GiveUpRecords } = archiveMethods(replica, { tiering: { giveUp } } as unknown as Log);
  return (await GiveUpRecords?.({ archiveIsGone: false, ...request }, access))?.givenUp;
}

test("records are given up only with a confirmation that covers them all", async () => {
  assert.equal(await givesUp({}), false);
  assert.equal(await givesUp({ recordsMax: 0, archiveIsGone: true }), false);
  await assert.rejects(givesUp({ recordsMax: 9 }), /confirmed the loss of only 9/);
  assert.equal(await givesUp({ recordsMax: 10 }), true);
});

test("an absent archive needs a confirmation of its own", async () => {
  const absent = { isArchiveAbsent: true };
  await assert.rejects(givesUp({ recordsMax: 10 }, absent), /wrong --archive/);
  assert.equal(await givesUp({ recordsMax: 10, archiveIsGone: true }, absent), true);
});

test("a denied topic is neither shown nor given up, and nothing is given up before the base level", async () => {
  for (const recordsMax of [0, 10]) {
    const denied = { code: "PERMISSION_DENIED", message: /^(?!.*orders)/ };
    await assert.rejects(givesUp({ recordsMax }, { deniedTopic: "orders" }), denied);
  }
  const levelRefusal = new ProglogError("UNAVAILABLE", "leadership was lost");
  await assert.rejects(givesUp({ recordsMax: 10 }, { levelRefusal }), levelRefusal);
});
