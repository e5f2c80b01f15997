import { join } from "node:path";
import { TOPICS_LEVEL } from "#base";
import { isListIntact, reportDamage } from "../cold/list-file.ts";
import type { LogParts } from "../parts.ts";
import { lossesIn } from "../segment/damage.ts";
import { COLD_FILE, unlinkIfThere } from "../segment/segment-files.ts";
import type { Segment } from "../segment/segment.ts";
import { readStoredIndexes } from "../segment/stored-indexes.ts";
import { hasDamagedNewest } from "../tiering/newest-file.ts";
import type { Tiering } from "../tiering/tiering.ts";

export interface IndexScrubDeps extends LogParts {
  readonly tiering: Pick<Tiering, "saveListSoon">;
}

/**
 * Verifies `cold.list`, and has it rewritten if it is damaged, so that the next startup finds an intact file. The file
 * is small, so this read does not count against the scrub's rate limit.
 */
export async function scrubColdList(deps: IndexScrubDeps): Promise<void> {
  const { options, segments, editor, tiering } = deps;
  const isIntact = async (): Promise<boolean> => !segments.hasCold || isListIntact(options);
  // If the check fails, repeat it while no segment edit is running. An edit can delete `cold.list` just before it
  // removes the last cold segment, which would look like damage.
  if ((await isIntact()) || (await editor.apply({ kind: "metadata" }, isIntact))) return;
  reportDamage(options.observer, join(options.directory, COLD_FILE));
  tiering.saveListSoon();
}

/**
 * Verifies a sealed segment's indexes and other derived files, and returns the approximate number of bytes read. If a
 * local segment's indexes are damaged, this rebuilds them. For a cold segment, it only sets `needsFile`, and `Tiering`
 * does the repair.
 */
export async function scrubIndexes(deps: IndexScrubDeps, segment: Segment): Promise<number> {
  const { options, segments, editor } = deps;
  const { disk, observer } = options;
  const next = segments.after(segment);
  if (next === undefined || segment.needsFile) return 0;
  const edit = { kind: "metadata", expects: segments.expect([segment]) } as const;
  const { head, sizeBytes } = segment;
  const { featureLevel } = next.head;
  const hasParts = featureLevel >= TOPICS_LEVEL;
  const stored = await segment.reading(() =>
    readStoredIndexes(disk, segment, { head, sizeBytes, hasParts }),
  );
  const isDamaged = "damagedFile" in stored;
  if (segment.isCold) {
    segment.needsFile ||= isDamaged;
    if (isDamaged) reportDamage(observer, stored.damagedFile);
    // Delete a damaged `.newest` file (the segment's largest timestamps) without reporting it. Like the indexes of
    // local segments, it is not fsynced, so a power failure can damage it on a healthy disk. Searches by time work
    // without the file, so it is not worth downloading the segment to rebuild it.
    if (await hasDamagedNewest(disk, segment)) {
      await editor.apply(edit, () => unlinkIfThere(disk, segment.path("newest")));
    }
    const { kept } = segment;
    // Close the cached file descriptor first. Reads through it would succeed even if the `.kept` file had been deleted.
    await options.files.forget(segment.path("kept"));
    kept?.checkAgain();
    await kept?.load();
    return (segment.cold?.indexBytes ?? 0) + (kept?.sizeBytes ?? 0);
  }
  if (!isDamaged) return stored.bytes;
  if (lossesIn(segment).length === 0) await segment.rebuildIndexes();
  segments.markIndexesUsed(segment);
  // Do not write index files for a damaged segment. They would omit the damaged entries, and repairing the segment
  // replaces them anyway.
  if (lossesIn(segment).length > 0) return sizeBytes;
  await editor.apply(edit, () => segment.writeIndexes(featureLevel));
  observer.log("info", "log.indexes-rebuilt", { file: stored.damagedFile });
  return sizeBytes;
}
