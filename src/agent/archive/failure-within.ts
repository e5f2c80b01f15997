import { ProglogError } from "#base";
import type { Clock } from "#base";

/** Runs `work` and returns its error, or undefined on success. The signal `late` is aborted after the timeout. */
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
