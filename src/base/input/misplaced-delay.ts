/**
 * Rejects a delay that is passed to a call or in a field that does not support delays. Other unknown options and fields
 * only cause a warning. But ignoring a delay would irreversibly run a job now that was meant for, say, next month. A
 * delay of 0 or less is accepted, because ignoring it makes no difference.
 */
import { isDate } from "../is-date.ts";
import { rejected } from "../errors.ts";
import { nearest } from "./nearest.ts";
import { optionHint } from "./option-hints.ts";

/** The names of delay options: proglog's own with their variants, and those of BullMQ, pg-boss and Graphile Worker. */
const OPTION = /^(delay.*|at|at_?ms|cron|repeat|start_?after|run_?at)$/i;
/**
 * The names of record fields that appear to request a delay. This matches fewer names than `OPTION`. Applications often
 * spread their own objects into a record, so a field such as `repeat` may have nothing to do with delays.
 */
const FIELD = /^(delay(_?ms)?|cron)$/i;
const ADVICE = "to delay a record, use produce(record, { delayMs }), or its at or cron option";

/**
 * Checks an unknown option of a call that does not support delays. Throws `INVALID_ARGUMENT` if the option appears to
 * request a delay, because the record would otherwise be appended immediately.
 */
export function rejectDelayOption(call: string, name: string, value: unknown): void {
  if (isNoDelay(name, value)) return;
  if (!(OPTION.test(name) || (typeof value === "number" && isMistyped(name)))) return;
  const advice = optionHint(call, name) ?? ADVICE;
  throw rejected(`${call} would ignore the option "${name}" and append immediately: ${advice}`);
}

function isNoDelay(name: string, value: unknown): boolean {
  return !value || (typeof value === "number" && value < 0 && /^delay/i.test(name));
}

/** Detects typos such as `dealyMs` or `deley`. */
function isMistyped(name: string): boolean {
  return nearest(name, ["delay", "delayMs"], 1) !== undefined;
}

/**
 * Whether an unknown record field appears to request a delay. A field named `at` does so only if its time is in the
 * future. A time in the past is assumed to be the application's own event timestamp.
 */
export function isDelayField(name: string, value: unknown): boolean {
  if (name !== "at") return !isNoDelay(name, value) && FIELD.test(name);
  return (typeof value === "number" || isDate(value)) && Number(value) > Date.now();
}

/** Throws `INVALID_ARGUMENT` if a record field looks like a misplaced delay. */
export function rejectDelayField(name: string, value: unknown): void {
  if (!isDelayField(name, value)) return;
  throw rejected(
    `the record field "${name}" would be ignored and would not delay the record: ${ADVICE}`,
  );
}
