import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualClock } from "../../../test/log/manual-clock.ts";
import type { ProglogError } from "../../base/index.ts";
import * as limits from "../limits.ts";
import { Leaderless } from "./readiness.ts";

test("after ten seconds without a leader, a server ends waiting reads with NOT_LEADER", async () => {
  const clock = new ManualClock();
  const told: string[] = [];
  const status = { leader: 1 };
  let changed = (): void => undefined;
  const replica = {
    status,
    onChange: (listener: () => void) => {
      changed = listener;
      return () => void (changed = () => undefined);
    },
  } as unknown as ConstructorParameters<typeof Leaderless>[0];
  const dismiss = ({ code }: ProglogError): void => void told.push(code);
  const leaderless = new Leaderless(replica, { dismiss }, clock);
  const leads = (leader: number): void => {
    status.leader = leader;
    changed();
  };
  clock.advance(limits.leaderlessWaitMsMax);
  leads(0);
  clock.advance(limits.leaderlessWaitMsMax - 1);
  leads(2);
  leads(0);
  clock.advance(limits.leaderlessWaitMsMax - 1);
  assert.deepEqual(told, [], "each new leader restarts the time");
  clock.advance(1);
  clock.advance(limits.leaderlessWaitMsMax);
  assert.deepEqual(told, ["NOT_LEADER", "NOT_LEADER"], "also reads that began since");
  await leaderless.close();
  clock.advance(limits.leaderlessWaitMsMax);
  assert.equal(told.length, 2);
});
