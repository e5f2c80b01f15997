import { decodeSkip, isSkip, skipBetween } from "../format/skip-entry.ts";
import * as limits from "../limits.ts";
import type { ResolvedLogOptions } from "../options.ts";
import { Replacement } from "../replace/replacement.ts";
import { cursorAfter } from "../segment/scan.ts";
import type { ScanResult } from "../segment/scan.ts";
import type { RunSwap } from "../segment/segment-editor.ts";
import type { Segment } from "../segment/segment.ts";

/**
 * Marks a segment's skips as lost if their `requiredCommitIndex` is above `lastIndex`, because the log will never get
 * the required entries.
 *
 * Other entries will take their indexes. The skips would then seem to stand for removed records only, and a
 * transaction whose abort they have dropped would seem committed. A damaged segment stays as it is.
 */
export function loseSkips(
  options: ResolvedLogOptions,
  segment: Segment,
  lastIndex: number,
  swap: RunSwap,
): Promise<void> {
  return Replacement.with(segment, { options, purpose: "lost" }, async (file) => {
    let result: ScanResult | undefined;
    while (result?.isDone !== true) {
      result = await segment.scan({
        position: result?.endPosition ?? 0,
        cursor: result?.cursor ?? segment.start,
        bytesMax: limits.replacementStepBytes,
        onEntry: (entry) => {
          const from = { index: entry.index, offset: entry.baseOffset };
          const isLost = isSkip(entry) && decodeSkip(entry).requiredCommitIndex > lastIndex;
          const cause = { requiredCommitIndex: lastIndex, isLost };
          file.copy(isLost ? skipBetween(from, cursorAfter(entry), cause) : entry);
        },
      });
      if (result.damage.some(({ fence }) => fence === undefined)) return;
      await file.writer.flush();
    }
    await file.writer.end();
    await (await file.prove(segment.end))?.install(swap);
  });
}
