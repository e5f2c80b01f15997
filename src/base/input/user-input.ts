/**
 * Checks and parses values that users type. A shell has not always processed them: `docker --env-file` and YAML argument
 * lists pass on quotes, and neither expands `~` or variables. Taken literally, such a value would name a different
 * directory or user than intended.
 */
import { misconfigured } from "../errors.ts";
import { withoutTokens } from "../http/bearer-auth.ts";
import { escapeInvisible, withoutInvisible } from "./invisible.ts";

const SURROUNDED = /^\s|\s$|^(["']).*\1$/s;
const CONTROL = /\p{Cc}/u;

/**
 * Returns `text`. Throws `CONFIGURATION` if it has quotes or white space around it, or contains an invisible character.
 * The message shows the text unless it is secret.
 */
export function checkTyped(
  text: string,
  { isSecret = false }: { readonly isSecret?: boolean } = {},
): string {
  const shown = isSecret ? "the value" : quoted(text);
  if (SURROUNDED.test(text)) {
    throw misconfigured(`${shown} has quotes or white space around it: remove them`);
  }
  if (CONTROL.test(text) || withoutInvisible(text) !== text) {
    throw misconfigured(`${shown} contains an invisible character: remove it`);
  }
  return text;
}

/** Masks tokens, because users confuse `PROGLOG_TOKEN_FILE` with `PROGLOG_TOKEN`. */
function quoted(text: string): string {
  return escapeInvisible(JSON.stringify(withoutTokens(text)));
}

/** Access to the file system. */
interface FileLookups {
  /** The user's home directory. May throw or return an empty string if there is none. */
  readonly home: () => string;
  readonly exists: (path: string) => boolean;
}

/** Variables in the notation of shells, Kubernetes and Windows. */
const VARIABLE = /\$\{\w+\}|\$\(\w+\)|(?:^|[\\/])\$[A-Za-z_]\w*|%\w+%/;

/**
 * Replaces a leading `~` with the home directory. Throws `CONFIGURATION` for a path with a variable, or one that
 * `checkTyped` rejects. A path that exists exactly as typed is kept, because it may hold data.
 */
export function expandPath(path: string, { home, exists }: FileLookups): string {
  // Do not include the value in the error message, because it may be a private key.
  if (path.includes("-----BEGIN")) {
    throw misconfigured(
      "the value looks like the contents of a PEM file: pass the file's path instead",
    );
  }
  if (path === "" || exists(path)) return path;
  checkTyped(path);
  const [variable] = VARIABLE.exec(path) ?? [];
  if (variable !== undefined) {
    const name = variable.replace(/^[\\/]/, "");
    throw misconfigured(
      `${quoted(path)} contains ${name}, which only a shell expands; write the full path`,
    );
  }
  if (!/^~(?:[\\/]|$)/.test(path)) return path;
  const folder = homeOf(home);
  if (folder === "") {
    throw misconfigured(`${quoted(path)}: this user has no home directory`);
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

/**
 * Parses a date with an optional time, as in RFC 3339 or as PostgreSQL prints it, and returns
 * milliseconds since 1970. The default time is 00:00, and the default zone is UTC on every machine.
 * Returns undefined for anything else, including days that do not exist: `Date.parse` would treat
 * 30 February as 2 March.
 */
export function parseMoment(text: string): number | undefined {
  const match = MOMENT.exec(text);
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
