import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../system/kafka/tools/until.ts";

/** Waits for this time, or until the signal is aborted. Never rejects. */
export async function waitUnless(ms: number, signal: AbortSignal): Promise<void> {
  await sleep(ms, undefined, { signal }).catch(() => undefined);
}

/** Repeats a call that fails. On a busy machine, elections also happen after the faults. */
export async function patiently<T>(call: () => Promise<T>): Promise<T> {
  const [result] = await until(
    "a call succeeds after the faults",
    async () => [await call()] as const,
  );
  return result;
}
