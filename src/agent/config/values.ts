import {
  BASE_LEVEL,
  FEATURE_LEVEL_MAX,
  isUnlimited,
  parseSize,
  parseWithUnit,
  RACK_EXPECTED,
  RACK_PATTERN,
  sizeAmbiguity,
} from "#base";

/**
 * Parses one type of setting. It accepts strings from flags and environment variables, as well as numbers, booleans and
 * arrays from a file or a program. Errors state what is expected.
 */
export interface ValueSchema<T> {
  safeParse(given: unknown): Parsed<T>;
  /** Like `safeParse`, but throws an `Error` for invalid values. */
  parse(given: unknown): T;
}

export type Parsed<T> =
  | { readonly success: true; readonly data: T }
  | {
      readonly success: false;
      readonly error: { readonly issues: readonly { readonly message: string }[] };
    };

/**
 * Creates a schema from a function that returns undefined for invalid values. `explain` can replace the general error
 * message with a more specific one.
 */
function value<T>(
  expected: string,
  read: (given: unknown) => T | undefined,
  explain?: (given: unknown) => string | undefined,
): ValueSchema<T> {
  const messageFor = (given: unknown): string => explain?.(given) ?? `is not ${expected}`;
  return {
    safeParse(given) {
      const data = read(given);
      if (data !== undefined) return { success: true, data };
      return { success: false, error: { issues: [{ message: messageFor(given) }] } };
    },
    parse(given) {
      const data = read(given);
      if (data === undefined) throw new Error(messageFor(given));
      return data;
    },
  };
}

/**
 * A non-empty string. A number is rejected instead of converted, because its original spelling is lost: the YAML parser
 * turns an unquoted `0123` into 123.
 */
export function text(expected: string, pattern: RegExp = /^[^\0]+$/): ValueSchema<string> {
  return value(expected, (given) =>
    typeof given === "string" && pattern.test(given) ? given : undefined,
  );
}

/** Text, which may be empty. */
export function optionalText(expected: string): ValueSchema<string> {
  return text(expected, /^[^\0]*$/);
}

/** A number from 0 to 1, or `auto`. */
export const ratio: ValueSchema<number | "auto"> = value(
  "a number from 0 to 1, or auto",
  (given) => {
    if (given === "auto") return given;
    const isText = typeof given === "string" && /^\d*\.?\d+$/.test(given);
    const number = isText ? Number(given) : given;
    return typeof number === "number" && number >= 0 && number <= 1 ? number : undefined;
  },
);

/** A non-negative integer. The empty string means 0. */
export function count(max: number): ValueSchema<number> {
  return value(`a number from 0 to ${max}`, (given) =>
    given === "" ? 0 : between(0, max, wholeNumber(given)),
  );
}

/**
 * Parses a feature level. Levels that only newer releases support are accepted too, so that a configuration written for
 * a newer release remains valid after a downgrade.
 */
export const featureLevel: ValueSchema<number> = value(
  `a feature level of at least ${BASE_LEVEL}, which this release needs: raise or remove the setting`,
  (given) =>
    given === "" ? FEATURE_LEVEL_MAX : between(BASE_LEVEL, 2 ** 32 - 1, wholeNumber(given)),
);

export function positiveCount(max: number): ValueSchema<number> {
  return value(`a number from 1 to ${max}`, (given) => between(1, max, wholeNumber(given)));
}

/** A DNS label or the empty text, converted to lower case. */
export const dnsLabel: ValueSchema<string> = value(
  "a DNS label: up to 63 letters, digits and hyphens, no hyphen at either end",
  (given) => {
    const isLabel =
      typeof given === "string" && /^(?:[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?)?$/i.test(given);
    return isLabel ? given.toLowerCase() : undefined;
  },
);

/**
 * The prefix of a token's principal, which may be empty. It leaves room for a claim of one character, and cannot begin
 * like the subject of a server or like a certificate's distinguished name.
 */
export const principalPrefix: ValueSchema<string> = text(
  "a prefix: up to 254 printable ASCII characters without commas or quotes, not beginning with node: or CN=",
  /^(?!node:|CN=)(?!.*[,"'])[ -~]{0,254}$/,
);

/**
 * The URL of a forward proxy, or the empty text. A path is rejected, because an unescaped `/`, `?` or `#` in the
 * password would turn the credentials into the host, which messages show.
 */
export const proxyUrl: ValueSchema<string> = value(
  "a URL such as http://user:password@proxy:3128, with http or https, no path, and percent-encoded credentials",
  (given) => {
    if (typeof given !== "string") return undefined;
    const isUrl = /^https?:\/\/[^/\\?#]+\/?$/i.test(given) && URL.canParse(given);
    return (isUrl && isPercentEncoded(given)) || given === "" ? given : undefined;
  },
);

function isPercentEncoded(url: string): boolean {
  try {
    decodeURIComponent(url);
    return true;
  } catch {
    return false;
  }
}

/** A SPIFFE trust domain (the part after `spiffe://`), or the empty text. */
export const clusterName: ValueSchema<string> = text(
  "a cluster name: up to 255 lower-case letters, digits, dots, hyphens and underscores",
  /^(?:[a-z0-9](?:[a-z0-9._-]{0,253}[a-z0-9])?)?$/,
);

export const rack: ValueSchema<string> = text(RACK_EXPECTED, RACK_PATTERN);

export function oneOf<const T extends string>(...words: readonly T[]): ValueSchema<T> {
  const expected = `one of ${words.join(", ")}`;
  return value(
    expected,
    (given) => words.find((word) => word === given),
    () => `is not valid: it must be ${expected}`,
  );
}

export const flag: ValueSchema<boolean> = value("true or false", (given) => {
  if (given === true || given === "true" || given === "1") return true;
  if (given === false || given === "false" || given === "0") return false;
  return undefined;
});

export const port: ValueSchema<number> = value("a port: 0 to 65535", readPort);

/** A port; 0 for none, `auto` for any free port. */
export const optionalPort: ValueSchema<number | "auto"> = value(
  "a port (0 to 65535) or auto",
  (given) => (given === "auto" ? given : readPort(given)),
);

/** Accepts the same values as `optionalPort`, plus `if-free`, which means port 9092 unless that port is in use. */
export const kafkaPort: ValueSchema<number | "auto" | "if-free"> = value(
  "a port (0 to 65535), auto or if-free",
  (given) => (given === "auto" || given === "if-free" ? given : readPort(given)),
);

function readPort(given: unknown): number | undefined {
  return between(0, 65_535, wholeNumber(given));
}

function wholeNumber(given: unknown): number | undefined {
  const number = typeof given === "string" && /^\d+$/.test(given) ? Number(given) : given;
  return typeof number === "number" && Number.isSafeInteger(number) && number >= 0
    ? number
    : undefined;
}

/** A size: bytes, or a number with an unambiguous unit (`64MiB`, `1.5GB`). */
export function bytes(
  atLeast: number,
  atMost: number = Number.MAX_SAFE_INTEGER,
): ValueSchema<number> {
  const range =
    atMost === Number.MAX_SAFE_INTEGER
      ? `of at least ${atLeast} bytes`
      : `from ${atLeast} to ${atMost} bytes`;
  return value(
    `a size ${range}, like 1048576, 64MiB or 1.5GB`,
    (given) => between(atLeast, atMost, readSize(given)),
    sizeAmbiguity,
  );
}

/**
 * Parses a memory size. A nonzero size below 1 MiB is rejected, because the user has probably omitted the unit: a plain
 * `256` means MiB in Node's own memory flags, but would mean bytes here.
 */
export const memorySize: ValueSchema<number> = value(
  "a memory size with a unit such as MiB or GiB, like 256MiB, or 0 for the container's limit",
  (given) => {
    const size = readSize(given);
    return size === 0 ? 0 : between(2 ** 20, Number.MAX_SAFE_INTEGER, size);
  },
  sizeAmbiguity,
);

const MILLISECONDS: Readonly<Record<string, number>> = {
  "": 1,
  ms: 1,
  s: 1_000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
  w: 604_800_000,
};

/** A duration: milliseconds, or a number with a unit (`250ms`, `36h`, `7d`). */
export const duration: ValueSchema<number> = value(
  "a duration: milliseconds, or a number followed by ms, s, m, h, d or w",
  (given) => withUnit(given, MILLISECONDS),
);

/** Retention limits. `unlimited` is parsed as 0. */
export const retentionDuration: ValueSchema<number> = value(
  "a duration: milliseconds, a number followed by ms, s, m, h, d or w, or unlimited",
  (given) => (isUnlimited(given) ? 0 : withUnit(given, MILLISECONDS)),
);
export const retentionSize: ValueSchema<number> = value(
  'a valid size: use a value such as 1048576, 64MiB or 1.5GB, or "unlimited" for no limit',
  (given) => (isUnlimited(given) ? 0 : readSize(given)),
  sizeAmbiguity,
);

export function durationBetween(msMin: number, msMax: number): ValueSchema<number> {
  return value(`a duration from ${msMin}ms to ${msMax / 1_000}s`, (given) =>
    between(msMin, msMax, withUnit(given, MILLISECONDS)),
  );
}

function readSize(given: unknown): number | undefined {
  return wholeNumber(typeof given === "string" ? parseSize(given) : given);
}

function withUnit(given: unknown, units: Readonly<Record<string, number>>): number | undefined {
  return wholeNumber(typeof given === "string" ? parseWithUnit(given, units) : given);
}

function between(min: number, max: number, number: number | undefined): number | undefined {
  return number !== undefined && number >= min && number <= max ? number : undefined;
}

export interface HostAndPort {
  readonly host: string;
  readonly port: number;
}

/** Parses `host:port`, with the host in lower case. Undefined for anything else. */
export function parseAddress(given: string): HostAndPort | undefined {
  const match = /^(?:\[([0-9A-Fa-f:.]+)\]|([^\s:[\]/]+)):(\d{1,5})$/.exec(given);
  const host = match?.[1] ?? match?.[2];
  const number = readPort(match?.[3]);
  if (host === undefined || number === undefined) return undefined;
  return { host: host.toLowerCase(), port: number };
}

/** Whether a host is `localhost` or a loopback IP address. Makes no DNS lookup. */
export function isLoopback(host: string): boolean {
  return host === "localhost" || host === "::1" || /^127(?:\.\d{1,3}){3}$/.test(host);
}

function readAddress(given: unknown): string | undefined {
  return typeof given === "string" && parseAddress(given) !== undefined ? given : undefined;
}

export const address: ValueSchema<string> = value("an address: host:port", readAddress);

/** An address, or the empty string. */
export const optionalAddress: ValueSchema<string> = value("an address: host:port", (given) =>
  given === "" ? given : readAddress(given),
);

type ListSchema = ValueSchema<readonly string[]>;

/** An array or a comma-separated string. One invalid item makes the whole list invalid. */
function list(expected: string, readItem: (given: string) => string | undefined): ListSchema {
  return value(expected, (given) => {
    const parts: unknown = typeof given === "string" ? given.split(",") : given;
    if (!Array.isArray(parts) || !parts.every((part) => typeof part === "string")) return undefined;
    const texts = parts.map((part) => part.trim()).filter((part) => part !== "");
    const items = texts.map(readItem);
    return items.every((item) => item !== undefined) ? items : undefined;
  });
}

export const origins: ListSchema = list(
  "a list of origins, like http://localhost:3000,https://example.org, or *",
  readOrigin,
);

export const hosts: ListSchema = list(
  "a list of host names without ports, like log.example.org, or *",
  readHost,
);

export const addresses: ListSchema = list(
  "a list of addresses, like 10.0.0.1:8401,seed.example.org:8401",
  readAddress,
);

export const gossipKeys: ListSchema = list(
  "a key of 16, 24 or 32 bytes in base64, or a list of such keys",
  readGossipKey,
);

function readGossipKey(given: string): string | undefined {
  const key = Buffer.from(given, "base64");
  return [16, 24, 32].includes(key.length) && key.toString("base64") === given ? given : undefined;
}

/** Converts a host to the form of the `Host` header: lower case, ASCII. */
function readHost(given: string): string | undefined {
  if (given === "*") return given;
  const url = `http://${given.replace(/\.$/, "")}`;
  const isHost = /^(?:[^\s:/?#@[\]\\*"']+|\[[0-9a-f:.]+\])$/i.test(given) && URL.canParse(url);
  return isHost ? new URL(url).hostname : undefined;
}

function readOrigin(given: string): string | undefined {
  if (given === "*") return given;
  if (!URL.canParse(given)) return undefined;
  const { origin, href, protocol } = new URL(given);
  const isWeb = protocol === "http:" || protocol === "https:";
  return isWeb && (href === origin || href === `${origin}/`) ? origin : undefined;
}
