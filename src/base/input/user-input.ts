/**
 * Normalizes values that users type, because they have not always been processed by a shell. `docker --env-file` passes
 * on quotes, spaces and carriage returns, YAML argument lists pass on quotes, and neither expands `~` or variables. A
 * path that was taken literally would then refer to a different directory than the user intended.
 */
import { misconfigured } from "../errors.ts";

/** Removes surrounding white space and quotes. */
export function asMeant(typed: string): string {
  const text = typed.trim();
  const [, quote = "", inner = ""] = /^(["'])(.*)\1$/s.exec(text) ?? [];
  // Keep the outer quotes if the same quote occurs inside. In `"a","b"`, they belong to different list items.
  return quote === "" || inner.includes(quote) ? text : inner;
}

/** Access to the file system. */
interface FileLookups {
  /** The user's home directory. May throw or return an empty string if there is none. */
  readonly home: () => string;
  readonly exists: (path: string) => boolean;
}

/** Variables in the notation of shells, Kubernetes and Windows. */
const VARIABLE = /\$\{\w+\}|\$\(\w+\)|(?:^|[\\/])\$[A-Za-z_]\w*|%\w+%/;
const CONTROL = /\p{Cc}/u;

/**
 * Interprets a path like `asMeant`, and replaces `~/` by the home directory. A path that exists
 * exactly as typed is kept. Throws `CONFIGURATION` for text that cannot be a path.
 */
export function pathAsMeant(typed: string, { home, exists }: FileLookups): string {
  // Do not include the value in the error message, because it may be a private key.
  if (typed.includes("-----BEGIN")) {
    throw misconfigured(
      "the value looks like the contents of a PEM file: pass the file's path instead",
    );
  }
  if (typed === "" || exists(typed)) return typed;
  const path = asMeant(typed);
  const [variable] = VARIABLE.exec(path) ?? [];
  if (variable !== undefined) {
    const name = variable.replace(/^[\\/]/, "");
    throw misconfigured(
      `${JSON.stringify(path)} contains ${name}, which only a shell expands; write the full path`,
    );
  }
  if (CONTROL.test(path)) {
    throw misconfigured(`${JSON.stringify(path)} contains a control character`);
  }
  if (!/^~(?:[\\/]|$)/.test(path)) return path;
  const folder = homeOf(home);
  if (folder === "") {
    throw misconfigured(`${JSON.stringify(path)}: this user has no home directory`);
  }
  return `${folder}${path.slice(1)}`;
}

function homeOf(home: () => string): string {
  try {
    return home();
  } catch {
    return "";
  }
}

const MOMENT =
  /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(?::(\d\d)(?:\.(\d{1,9}))?)?(?: ?(?:(Z|UTC)|([+-]\d\d)(?::?(\d\d))?))?)?$/i;

const MONTHS = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
const WEEKDAY = /^(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun),? /;
/**
 * The date formats of `git log` and of git patches (RFC 2822), without the leading weekday. A time zone is required,
 * because a date that git prints without one is in local time.
 */
const GIT_LOG = /^(?<month>\w{3}) (?<day>\d\d?) (?<time>[\d:]+) (?<year>\d{4}) (?<zone>[+-]\d{4})$/;
const RFC_2822 =
  /^(?<day>\d\d?) (?<month>\w{3}) (?<year>\d{4}) (?<time>[\d:]+) (?<zone>[+-]\d{4})$/;

/**
 * Rewrites a git date, such as `Sat Jan 31 12:00:00 2026 +0200`, in the numeric form that `MOMENT` matches. An unknown
 * month name becomes `00`, so that `parseMoment` rejects the date.
 */
function withNumericDate(text: string): string {
  const rest = text.replace(WEEKDAY, "");
  const parts = (GIT_LOG.exec(rest) ?? RFC_2822.exec(rest))?.groups;
  if (parts === undefined) return text;
  const { year, month = "", day = "", time, zone } = parts;
  const monthNumber = String(MONTHS.indexOf(month) + 1);
  return `${year}-${monthNumber.padStart(2, "0")}-${day.padStart(2, "0")} ${time}${zone}`;
}

/**
 * Parses a date with an optional time, as in RFC 3339 or as PostgreSQL and git print it, and returns
 * milliseconds since 1970. The default time is 00:00, and the default zone is UTC on every machine.
 * Returns undefined for anything else, including days that do not exist: `Date.parse` would treat
 * 30 February as 2 March.
 */
export function parseMoment(text: string): number | undefined {
  const match = MOMENT.exec(withNumericDate(text));
  if (match === null) return undefined;
  const [, day = "", time = "00:00", seconds = "00", fraction = "0", , hours, minutes = "00"] =
    match;
  const local = `${day}T${time}:${seconds}`;
  const localMs = Date.parse(`${local}Z`);
  // `Date.parse` turns a nonexistent date such as 30 February into a later one. Detect this by formatting the result
  // and comparing it with the input.
  if (Number.isNaN(localMs) || new Date(localMs).toISOString().slice(0, 19) !== local) {
    return undefined;
  }
  const zone = hours === undefined ? "Z" : `${hours}:${minutes}`;
  const moment = Date.parse(`${local}.${fraction.slice(0, 3).padEnd(3, "0")}${zone}`);
  return Number.isNaN(moment) ? undefined : moment;
}
