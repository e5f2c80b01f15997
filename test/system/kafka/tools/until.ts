import { setTimeout as sleep } from "node:timers/promises";

/** Enough to notice that a process was killed, and to give its work to another one. */
const PATIENCE_MS = 120_000;
const LOOK_MS = 100;

/**
 * Resolves with the first result that is not undefined. An error counts as none, because servers and
 * workers refuse requests for a while after another one was killed.
 */
export async function until<T>(what: string, look: () => Promise<T | undefined>): Promise<T> {
  const end = performance.now() + PATIENCE_MS;
  for (;;) {
    let last: unknown;
    try {
      const found = await look();
      if (found !== undefined) return found;
    } catch (error) {
      last = error;
    }
    if (performance.now() > end) {
      throw new Error(`not within ${PATIENCE_MS} ms: ${what}`, { cause: last });
    }
    await sleep(LOOK_MS);
  }
}
