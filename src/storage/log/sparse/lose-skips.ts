import { decodeSkip, isSkip, skipBetween } from "../format/skip-entry.ts";
import * as limits from "../limits.ts";
import type { ResolvedLogOptions } from "../options.ts";
import { Replacement } from "../replace/replacement.ts";
import { cursorAfter } from "../segment/scan.ts";
import type { ScanResult } from "../segment/scan.ts";
import type { RunSwap } from "../segment/segment-editor.ts";
import type { Segment } from "../segment/segment.ts";

/**
 * Used in disaster recovery, when the entries after `lastIndex` are gone for good. Marks each of the segment's skip
 * entries as lost data if its `requiredCommitIndex` is above `lastIndex`. A damaged segment is left unchanged.
 *
 * A skip entry replaces entries that were dropped because later entries, up to `requiredCommitIndex`, removed their
 * records. This log will never receive all of those later entries, but new writes will eventually reach the same index.
 * Without the mark, the log would then assume that the removals had been applied. If a dropped entry had aborted a
 * transaction, that transaction would appear committed.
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
