import { invalid, type RecordInput, timestampUnitProblem } from "#base";

/** Matches a JSON line that `consume` or `log export` has written. Quotes inside strings are escaped. */
const OFFSET_FIELD = /"offset"\s*:\s*\d/;

/**
 * Returns the record to send for an input line. Throws if its `timestamp_ms` seems to have another unit, unless the
 * line is a copy of a stored record. `where` names the line.
 */
export function checkTimestamp<R extends RecordInput>(
  record: R,
  line: Uint8Array,
  where: string,
): R {
  const problem = timestampUnitProblem('"timestamp_ms"', record.timestampMs);
  if (problem === undefined) return record;
  if (!OFFSET_FIELD.test(Buffer.from(line).toString("latin1"))) {
    throw invalid(`${where}: ${problem}`);
  }
  // The client accepts any timestamp in a record that has an `offset`.
  return Object.assign(record, { offset: 0 });
}
