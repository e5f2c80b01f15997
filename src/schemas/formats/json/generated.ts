/**
 * Recognizes the JSON Schemas that different versions of a library generate for the same type. Strictly speaking, the
 * newer schema often accepts fewer values than the older one, although the application's source has not changed.
 */
import { Pattern } from "./pattern.ts";
import { NOTHING, type Rules } from "./schema.ts";

const { raw } = String;
const MINUTE = raw`(?:[01]\d|2[0-3]):[0-5]\d`;
const WITH_SECONDS = raw`${MINUTE}:[0-5]\d(?:\.\d+)?`;
const MAYBE_SECONDS = raw`${MINUTE}(?::[0-5]\d(?:\.\d+)?)?`;
const OFFSET = `([+-]${MINUTE})`;

/**
 * Regular expression fragments that zod generates, each paired with its replacement in later zod versions. They
 * identify equivalent patterns that have no `format` keyword, and so cannot be compared using `SAMPLES`. zod omits
 * `format` for template literals, for strings with several patterns, and for local times.
 */
const REWRITES: readonly (readonly [earlier: string, later: string])[] = [
  [
    raw`(?!\.)(?!.*\.\.)([A-Za-z0-9_'+\-\.]*)[A-Za-z0-9_+-]@([A-Za-z0-9]`,
    raw`(?:[A-Za-z0-9_'+\-]+\.)*[A-Za-z0-9_'+\-]*[A-Za-z0-9_+-]@(?:[A-Za-z0-9]`,
  ],
  [`T(?:${MAYBE_SECONDS}(?:Z))`, `T(?:${WITH_SECONDS}(?:Z))`],
  [`T(?:${MAYBE_SECONDS}(?:Z|${OFFSET}))`, `T(?:${WITH_SECONDS}(?:Z|${OFFSET}))`],
  [`T(?:${MAYBE_SECONDS}(?:Z|))`, `T(?:${WITH_SECONDS}(?:Z)|${MAYBE_SECONDS})`],
  [`T(?:${MAYBE_SECONDS}(?:Z||${OFFSET}))`, `T(?:${WITH_SECONDS}(?:Z|${OFFSET})|${MAYBE_SECONDS})`],
  ["[0-9A-HJKMNP-TV-Za-hjkmnp-tv-z]{26}", "[0-7][0-9A-HJKMNP-TV-Za-hjkmnp-tv-z]{25}"],
  [raw`\+(?:[0-9]){6,14}[0-9]`, raw`\+[1-9]\d{6,14}`],
  [raw`[cC][^\s-]{8,}`, "[cC][0-9a-z]{6,}"],
];

const TIMES = ["", ".1", ".12", ".123", ".123456", ".123456789"].map((part) => `23:59:07${part}`);
const ZONED = TIMES.flatMap((time) => ["Z", "", "+02:00", "-0930"].map((zone) => time + zone));

/**
 * Sample values for each `format`: ordinary ones, ones whose validity depends on the type's options, and malformed
 * ones. Edge cases that libraries tend to fix are left out, so that the samples also work for future library versions.
 */
const SAMPLES: ReadonlyMap<unknown, readonly string[]> = new Map(
  Object.entries({
    email: `a@example.com Jo.Doe+x@mail.example.org o'neil_1@a-b.co.uk 7@example.de ${"a".repeat(64)}@example.museum a!b@example.com a@localhost ü@example.com "a"@example.com a@[127.0.0.1] a`,
    "date-time": `${ZONED.map((time) => `2024-02-29T${time}`).join(" ")} 1970-01-01T00:00:00Z 2024-13-45T00:00:00Z 2024-02-29`,
    date: "2024-02-29 1899-12-31 2100-01-01 2024-13-45 20240229",
    time: `${ZONED.join(" ")} 00:00:00 25:61:00`,
    duration: "P3Y6M4DT12H30M5S PT0.5S P1D P2W -P1D 1D",
    uuid: `${Array.from("0123456789", (version) => `9b1deb4d-3b7d-${version}bad-9bdd-2b0d7b3dcb6d`).join(" ")} 9B1DEB4D-3B7D-4BAD-9BDD-2B0D7B3DCB6D 9b1deb4d3b7d4bad9bdd2b0d7b3dcb6d`,
    ulid: "01ARZ3NDEKTSV4RRFFQ69G5FAV 01arz3ndektsv4rrffq69g5fav 01ARZ",
    cuid: "cjld2cjxh0000qzrmn831i7rn xjld2cjxh0000qzrmn831i7rn",
    cuid2: "tz4a98xxat96iws9zmbrgj3a pfh0haxfpz TZ4A-98",
    nanoid: "V1StGXR8_Z5jdHi6B-myT V1StGXR8_Z V1StGXR8_Z5jdHi6B-myTx",
    e164: "+14155550123 +442079460123 +6834002 +123456789012345 4155550123",
    ipv4: "192.0.2.1 10.0.0.255 256.0.0.1",
    ipv6: "2001:db8:0:0:0:0:0:1 2001:DB8::1 ::1 192.0.2.1",
    cidrv4: "192.0.2.0/24 10.0.0.0/8 192.0.2.1/32 192.0.2.0",
    cidrv6: "2001:db8:0:0:0:0:0:1/128 fe80::/10 ::/0 fe80::",
    hostname: "example.com a-1.Example.co.uk localhost a/b",
    base64: "YWJj YQ== YWI= +/+/ -_-_",
    base64url: "YWJj YQ YWI -_-_ +/+/",
    emoji: "😀 👍🏽🎉 🇩🇪 ❤️ a",
  }).map(([format, samples]) => [format, samples.split(" ")]),
);

/**
 * Whether two regular expressions appear to be generated for the same string type and options, possibly by different
 * versions of a schema library.
 */
export function isRespelled(a: Pattern, b: Pattern): boolean {
  if (rewritten(a) === rewritten(b)) return true;
  const samples = (a.format === b.format && SAMPLES.get(a.format)) || [];
  // Require at least one sample to match. A pattern that rejects them all is a custom one, and two such patterns would
  // agree on every sample even if they are different.
  return (
    samples.some((each) => a.test(each)) && samples.every((each) => a.test(each) === b.test(each))
  );
}

function rewritten({ source }: Pattern): string {
  const parts = REWRITES.reduce(
    (text, [earlier, later]) => text.split(earlier).join(later),
    source,
  );
  // For `includes` with a position, zod's pattern starts with `^.{n}` or `^.{n,}`. Normalize it to the second form.
  return parts.replace(/^(\^\.\{\d+)\}/, "$1,}");
}

/** Adds the constraints that the writer's library enforced, but left out of the generated JSON Schema. */
export function withImpliedLimits(writer: Rules, reader: Rules): Rules {
  const length = writer.prefixItems?.length;
  // zod before 4.5 omits a tuple's length limits, and does not mark optional items. Assume that all items are required.
  if (length !== undefined && length === reader.prefixItems?.length) {
    if (writer.items === NOTHING || (writer.minItems ?? writer.maxItems) !== undefined) {
      return writer;
    }
    return { ...writer, minItems: length, ...(writer.items ? {} : { maxItems: length }) };
  }
  // A `z.record()` with enum keys requires every key, but zod 4.2 omits `required` from the generated schema.
  const keys = writer.propertyNames?.enum ?? writer.propertyNames?.const;
  if (!keys || !reader.propertyNames || writer.required || writer.properties) return writer;
  return { ...writer, required: keys.map((key) => String(JSON.parse(key))) };
}

const NUMERIC_NAMES: ReadonlyMap<unknown, Rules> = new Map(
  Object.entries({ integer: raw`^-?\d+$`, number: raw`^-?\d+(?:\.\d+)?$` }).map(([type, text]) => [
    type,
    { type: ["string"], patterns: [new Pattern(text)] },
  ]),
);

/**
 * Returns the rules for an object's property names. For a `z.record()` with numeric keys, zod before 4.5.4 gives the
 * names a numeric type. JSON property names are always strings, so that type is converted to a string pattern.
 */
export function namesOf({ propertyNames }: Rules): Rules | undefined {
  return NUMERIC_NAMES.get(propertyNames?.type?.join()) ?? propertyNames;
}
