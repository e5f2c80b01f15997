import type { Cron } from "croner";
import { assert, ProglogError, rejected } from "#base";
import type { ScheduleChange } from "#base";

/**
 * Matches characters that are not allowed in a cron expression. Rejecting them disables two extensions of the cron
 * library: literal dates and the `+` modifier. With `+`, both the day of the month and the weekday must match. If no
 * date matches both, the library's search blocks the server for hundreds of milliseconds.
 */
const FORBIDDEN = /[^\w\s*,/#?@-]/u;

const EXAMPLE = 'for example, "30 9 * * MON" means every Monday at 09:30';

let Library: typeof Cron | undefined;

export async function loadCron(): Promise<void> {
  Library ??= (await import("croner")).Cron;
}

/** Returns the schedule's first time after `nowMs`. Throws `INVALID_ARGUMENT` for an invalid schedule. */
export function occurrenceAfter(
  nowMs: number,
  { cron = "", timeZone = "UTC", everyMs }: Pick<ScheduleChange, "cron" | "timeZone" | "everyMs">,
): number {
  // The times do not depend on when the schedule was sent, so sending it again cannot shift them.
  if (everyMs !== undefined) return (Math.floor(nowMs / everyMs) + 1) * everyMs;
  assert(Library !== undefined, "loadCron was awaited");
  const rejection = (reason: string): ProglogError =>
    rejected(`cron ${JSON.stringify(cron)} is invalid: ${reason.replace(/\.$/, "")} (${EXAMPLE})`);
  const [forbidden] = FORBIDDEN.exec(cron) ?? [];
  if (forbidden !== undefined) {
    throw rejection(`its fields cannot contain ${JSON.stringify(forbidden)}`);
  }
  // The library's own message also recommends seven fields.
  if (!/^\s*(@\w+|\S+(\s+\S+){4,5})\s*$/u.test(cron)) {
    throw rejection("it needs five fields, or six if the first is the second");
  }
  try {
    // Named zones need `Intl`, which is slow.
    const zone = timeZone === "UTC" ? { utcOffset: 0 } : { timezone: timeZone };
    // `sloppyRanges` accepts `0/15`, as Quartz and BullMQ do.
    const options = { mode: "5-or-6-parts", sloppyRanges: true, ...zone } as const;
    const next = new Library(cron, options).nextRun(new Date(nowMs));
    if (next !== null && next.getTime() > nowMs) return next.getTime();
  } catch (caught) {
    checkZone(timeZone);
    const reason = ProglogError.from(caught).message.replace("CronPattern: ", "");
    throw rejection(cron.includes("@") ? "it is not an alias such as @daily" : reason);
  }
  throw rejection("it has no future occurrence");
}

function checkZone(timeZone: string): void {
  try {
    Intl.DateTimeFormat("en", { timeZone });
  } catch {
    const given = JSON.stringify(timeZone);
    throw rejected(`timeZone ${given} is unknown: use a name such as Europe/Berlin`);
  }
}
