/** Reads by index, as followers, backups and the archive do. */
import { type Entry, hasCode } from "../../../src/base/index.ts";
import { indexAfter, isSkip } from "../../../src/storage/log/index.ts";
import { Violation } from "../violation.ts";
import type { ModelledLog, Step } from "./history.ts";

const PAGE_BYTES = 2_000;

/** Reads the committed entries. They must have every live record, and no erased one. */
async function copyEntries(source: ModelledLog, fromIndex: number): Promise<void> {
  const { log, history, commitIndex } = source;
  const { committed } = log.entries;
  const { erasedValues } = history.contentAt(commitIndex);
  for (let next = fromIndex; next <= commitIndex;) {
    const entries = await committed.read(next, commitIndex, PAGE_BYTES);
    await committed.stateAfterSparse(next, entries);
    for (const entry of entries) {
      if (entry.index > next || indexAfter(entry) <= next || entry.term !== history.termAt(next)) {
        throw new Violation(
          "wrong-read",
          `a copy gets entry ${entry.index} of term ${entry.term} for ${next}`,
        );
      }
      for (const step of history.steps.slice(
        next - 1,
        Math.min(indexAfter(entry) - 1, commitIndex),
      )) {
        checkRecord(source, step, entry, erasedValues);
      }
      next = indexAfter(entry);
    }
  }
}

export async function copyAll(source: ModelledLog): Promise<void> {
  const { entries, control } = source.log;
  const isExpired = entries.firstIndex < control.logStart.index;
  await copyEntries(source, entries.firstIndex).catch((error: unknown) => {
    // If the first pack has expired, the read waits for a fetch back, which any truncation cancels.
    const isBehindArchive =
      hasCode(error, "UNAVAILABLE") && error.message.includes("have been removed from the archive");
    if (!isExpired || !isBehindArchive) throw error;
  });
}

export async function checkHeldEntries(source: ModelledLog): Promise<void> {
  if (source.heldIndex === Infinity) return;
  await copyEntries(source, source.heldIndex).catch((error: unknown) => {
    throw hasCode(error, "OFFSET_OUT_OF_RANGE")
      ? new Violation("broken-hold", error.message)
      : error;
  });
}

function checkRecord(
  source: ModelledLog,
  { entry: { index }, value }: Step,
  found: Entry,
  erasedBefore: readonly string[],
): void {
  if (value?.startsWith("<") !== true) return;
  if (!isSkip(found) && Buffer.from(found.payload).includes(value)) {
    if (erasedBefore.includes(value) && index >= source.log.control.logStart.index) {
      throw new Violation("wrong-read", `a copy gets the erased ${value}`);
    }
    return;
  }
  const { topics, erasedValues } = source.history.contentAt(source.commitIndex);
  const isGivenUp = source.damage?.isPermanent === true && source.damage.values.includes(value);
  if (isGivenUp || erasedValues.includes(value)) return;
  if (index >= source.heldIndex) throw new Violation("broken-hold", `a copy lacks ${value}`);
  // Compaction moves the records with keys to later entries.
  const isLive = Object.values(topics).some(({ slots, lowestOffset }) =>
    slots
      .slice(lowestOffset)
      .some((slot) => slot.value === value && slot.status !== "hidden" && slot.key === undefined),
  );
  if (isLive) throw new Violation("wrong-read", `a copy lacks ${value}`);
}
