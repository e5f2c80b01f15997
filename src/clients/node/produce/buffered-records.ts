import { setImmediate as nextTurn } from "node:timers/promises";
import { foregroundClock, ProglogError, within } from "#base";
import * as limits from "../limits.ts";
import { warn } from "../warnings.ts";

/**
 * Flushes and closes the producers that still have buffered records when their client closes. Warns if records may have
 * been lost. The warning is emitted before the promise resolves, because the caller may be a shutdown hook that exits
 * the process immediately afterwards.
 */
export async function storeBuffered(
  producers: Iterable<{ close(): Promise<void> }>,
): Promise<void> {
  const closed = Promise.allSettled(Array.from(producers, (producer) => producer.close()));
  const outcomes = await within(foregroundClock, limits.closeFlushMs, closed);
  const failure = outcomes?.find((outcome) => outcome.status === "rejected");
  if (outcomes !== undefined && failure === undefined) return;
  const reason = failure
    ? ProglogError.from(failure.reason).message
    : `no response within ${limits.closeFlushMs} ms`;
  warn(`A client was closed before its producer, and records may be lost: ${reason}`);
  await nextTurn();
}
