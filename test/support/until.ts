/** Waits for conditions that have no event. */
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";

const LOOK_MS = 5;
const PATIENCE_MS = 60_000;

/** Resolves when the condition is true. Rejects with `otherwise` after the time limit. */
export async function until(
  isSo: () => boolean | Promise<boolean>,
  otherwise: string | (() => string) = `${String(isSo)} is false`,
  ms = PATIENCE_MS,
  pause: () => Promise<void> = () => sleep(LOOK_MS),
): Promise<void> {
  const end = performance.now() + ms;
  while (!(await isSo())) {
    if (performance.now() > end) {
      const words = typeof otherwise === "string" ? otherwise : otherwise();
      throw new Error(`${words}, after ${ms} ms`);
    }
    await pause();
  }
}

/** Checks at each turn of the event loop: for a state that lasts briefly, or with mocked timers. */
export function untilTurn(isSo: () => boolean): Promise<void> {
  return until(isSo, undefined, PATIENCE_MS, nextTurn);
}
