/** The settings and the results that the workers send. */
import type { WorkRequest, WorkResult } from "../../src/base/index.ts";
import { requestOf } from "../queues/clients.ts";
import { type Group, isInQueue, type Progress, type Setup } from "./model.ts";
import { SLEEP_MS, UNPLACED } from "./rules.ts";

/** Longer than any run. */
export const LEASE_MS = 3_600_000;

export type Outcome = "done" | "reject" | "fail" | "postpone";

export const OUTCOMES: Record<Outcome, [Pick<WorkResult, "outcome" | "delayMs">, Progress]> = {
  done: [{ outcome: "done" }, { state: "finished", ...UNPLACED }],
  reject: [{ outcome: "reject" }, { state: "rejected" }],
  fail: [
    { outcome: "fail", delayMs: SLEEP_MS },
    { state: "retrying", isAsleep: true, wasHeld: true },
  ],
  postpone: [
    { outcome: "release", delayMs: SLEEP_MS },
    { state: "waiting", isAsleep: true, wasHeld: true },
  ],
};

export function workRequest(
  group: Group,
  topic: string,
  settings?: WorkRequest["settings"],
): WorkRequest {
  return {
    ...requestOf(group, topic),
    settings: { leaseMs: LEASE_MS, order: group, attempts: 1_000, ...settings },
  };
}

/** The settings that make the owner a queue's group, if the setup says so. */
export function queueSettings(setup: Setup, group: Group): WorkRequest["settings"] {
  const { tenantConcurrency } = setup;
  return isInQueue(setup, group) ? { queue: true, outcomes: true, tenantConcurrency } : {};
}
