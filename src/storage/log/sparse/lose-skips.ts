import { decodeSkip, isSkip, skipBetween } from "../format/skip-entry.ts";
import * as limits from "../limits.ts";
import type { ResolvedLogOptions } from "../options.ts";
import { Replacement } from "../replace/replacement.ts";
import { cursorAfter } from "../segment/scan.ts";
import type { ScanResult } from "../segment/scan.ts";
import type { RunSwap } from "../segment/segment-editor.ts";
import type { Segment } from "../segment/segment.ts";

/**
 * Marks a segment's skip entries as lost if their `requiredCommitIndex` is above `lastIndex`. Such a skip entry depends
 * on removal entries that this log will never receive.
 *
 * Unrelated entries will later be committed at those indexes. Without the mark, the skip entry would then appear to
 * cover only removed records, and a transaction whose abort it covers would appear committed. A damaged segment is left
 * unchanged.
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
