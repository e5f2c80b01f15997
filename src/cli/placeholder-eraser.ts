import { pause, ProglogError } from "#base";
import type { ClusterClient } from "#clients/node";
import type { OffsetRange } from "#storage/log";
import * as baseLimits from "../base/limits.ts";
import * as limits from "./limits.ts";
import type { Context } from "./run.ts";

/**
 * Erases placeholder records in the target of a mirror or import. The `default` topic cannot have offset gaps, so each
 * erased source record is first appended as a blank placeholder.
 */
export type PlaceholderEraser = (range: OffsetRange) => Promise<void>;

/** Creates a `PlaceholderEraser` for `target`. It throws if the client lacks the permission to erase. */
export function placeholderEraser({ signal }: Context, target: ClusterClient): PlaceholderEraser {
  return async ({ from, to }) => {
    for (let attempt = 1; ; attempt++) {
      try {
        await target.ask("EraseRecords", { from, to, partition: 0 }, { signal });
        return;
      } catch (caught) {
        const { code, message, retryable } = ProglogError.from(caught);
        if (code === "PERMISSION_DENIED") {
          const text = `erased records from offset ${from} on were copied as empty records, and erasing them requires the administer permission on the target: ${message}`;
          throw new ProglogError(code, text, { cause: caught });
        }
        if (!retryable || attempt >= baseLimits.followRetryAttemptsMax) throw caught;
        await pause(limits.mirrorPollMs, signal);
      }
    }
  };
}
