import type { Disk } from "../disk/disk.ts";
import { decodeSkip, isSkip, skipBetween } from "../format/skip-entry.ts";
import * as limits from "../limits.ts";
import { EntryWriter } from "../replace/entry-writer.ts";
import { Replacement } from "../replace/replacement.ts";
import { cursorAfter } from "../segment/scan.ts";
import type { ScanResult } from "../segment/scan.ts";
import type { Segment } from "../segment/segment.ts";

/**
 * Marks the skips of a segment as lost that need entries after `lastIndex`, because the log will never get those.
 *
 * Other entries will take their indexes. The skips would then seem to stand for removed records only, and a
 * transaction whose abort they have dropped would seem committed. A damaged segment stays as it is.
 */
export async function loseSkips(disk: Disk, segment: Segment, lastIndex: number): Promise<void> {
  const file = await Replacement.open(disk, segment, "lost");
  try {
    const writer = new EntryWriter(file, segment.start);
    await file.writeFences(segment.start);
    let result: ScanResult | undefined;
    while (result?.isDone !== true) {
      result = await segment.scan({
        position: result?.endPosition ?? 0,
        cursor: result?.cursor ?? segment.start,
        bytesMax: limits.replacementStepBytes,
        onEntry: (entry) => {
          const from = { index: entry.index, offset: entry.baseOffset };
          const isLost = isSkip(entry) && decodeSkip(entry).needs > lastIndex;
          const cause = { needs: lastIndex, isLost };
          writer.take(isLost ? skipBetween(from, cursorAfter(entry), cause) : entry);
        },
      });
      if (result.damage.some(({ fence }) => fence === undefined)) return;
      await writer.flush();
    }
    await writer.end();
    const checked = await file.check(segment.end);
    if (checked !== undefined) await segment.replaceFile(checked, () => file.install());
  } finally {
    await file.drop();
  }
}
