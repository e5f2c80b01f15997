import type { Cron } from "croner";
import { assert, ProglogError, rejected } from "#base";

/** The library would also take a date. */
const CRON = /^[\w\s*,/#?@+-]+$/;

let Library: typeof Cron | undefined;

export async function loadCron(): Promise<void> {
  Library ??= (await import("croner")).Cron;
}

/** The first occurrence after a time. Throws `INVALID_ARGUMENT`. */
export function occurrenceAfter(nowMs: number, cron: string, timeZone = "UTC"): number {
  assert(Library !== undefined, "loadCron was awaited");
  let reason = "it needs five fields: minute, hour, day, month and day of the week";
  try {
    if (CRON.test(cron)) {
      // Named zones need `Intl`, which is slow.
      const zone = timeZone === "UTC" ? { utcOffset: 0 } : { timezone: timeZone };
      const next = new Library(cron, { mode: "5-part", ...zone }).nextRun(new Date(nowMs));
      if (next !== null && next.getTime() > nowMs) return next.getTime();
      reason = "it has no further occurrence";
    }
  } catch (caught) {
    checkZone(timeZone);
    reason = ProglogError.from(caught).message.replace("CronPattern: ", "");
  }
  throw rejected(`cron ${JSON.stringify(cron)} is invalid: ${reason}`);
}

function checkZone(timeZone: string): void {
  try {
    Intl.DateTimeFormat("en", { timeZone });
  } catch {
    throw rejected(
      `timeZone ${JSON.stringify(timeZone)} is unknown: use a name such as Europe/Berlin`,
    );
  }
}
