import { type RecordInput, timestampUnitProblem } from "#base";
import { noticeOnce } from "./output/notice.ts";
import type { Context } from "./run.ts";

/** Takes the record of an input line, and returns the record to send. `where` names the line. */
type TimestampWatch = <R extends RecordInput>(record: R, where: string) => R;

/** Warns of the first input line whose `timestamp_ms` seems to have another unit. */
export function watchTimestamps(context: Context): TimestampWatch {
  const warn = noticeOnce(context);
  return (record, where) => {
    const warning = timestampUnitProblem('"timestamp_ms"', record.timestampMs);
    if (warning === undefined) return record;
    warn(`${where}: ${warning}. This warning will not be repeated`);
    // The input may be an export. The client accepts any timestamp in a record that has an `offset`.
    return Object.assign(record, { offset: 0 });
  };
}
