import { ProglogError } from "#base";
import type { Clock } from "#base";

/**
 * Runs `work`, and resolves with the `ProglogError` that it throws, or with undefined if it succeeds. `work` receives a
 * signal that is aborted after `timeoutMs`.
 */
export async function failureWithin(
  clock: Clock,
  timeoutMs: number,
  work: (late: AbortSignal) => Promise<void>,
): Promise<ProglogError | undefined> {
  const late = new AbortController();
  const cancel = clock.after(timeoutMs, () => late.abort());
  try {
    await work(late.signal);
    return undefined;
  } catch (error) {
    if (!(error instanceof ProglogError)) throw error;
    return error;
  } finally {
    cancel();
  }
}
