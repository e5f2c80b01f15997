import type { Isolation } from "#base";

const READ_COMMITTED = 1;

export function isolationOf(isolationLevel: number): Isolation {
  return isolationLevel === READ_COMMITTED ? "committed" : "uncommitted";
}
