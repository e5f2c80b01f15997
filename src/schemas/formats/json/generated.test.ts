/** test/system/schemas/zod-versions.system.ts has the real versions of zod. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import type { Leniency } from "../format.ts";
import { reasons, schemaOf } from "../testing/direct.ts";

const { raw } = String;
const described = (source: object) =>
  schemaOf(
    "JSON",
    source instanceof z.ZodType
      ? source["~standard"].jsonSchema.input({ target: "draft-07" })
      : source,
  );
const change = (from: object, to: object, leniency: Leniency = "all"): string =>
  reasons(described(to), described(from), leniency);
const text = (pattern: string, format?: string) => ({ type: "string", format, pattern });
const EMAIL = raw`^(?!\.)(?!.*\.\.)([A-Za-z0-9_'+\-\.]*)[A-Za-z0-9_+-]@([A-Za-z0-9][A-Za-z0-9\-]*\.)+[A-Za-z]{2,}$`;
const number = { type: "number" };
const pair = { type: "array", items: [number, number] };
const record = (propertyNames: object) => ({
  type: "object",
  propertyNames,
  additionalProperties: number,
});

test("other versions of zod differ only in spelling, which the strict rules refuse", () => {
  for (const [other, installed] of [
    [text(EMAIL, "email"), z.email()],
    [{ type: "string", allOf: [text(EMAIL), text("a")] }, z.email().regex(/a/)],
    [text("^u_[0-9A-HJKMNP-TV-Za-hjkmnp-tv-z]{26}$"), z.templateLiteral(["u_", z.ulid()])],
    [text(raw`^\+(?:[0-9]){6,14}[0-9]$`, "e164"), z.e164()],
    [pair, z.tuple([z.number(), z.number()])],
    [{ ...pair, additionalItems: number }, z.tuple([z.number(), z.number()], z.number())],
    [record({ type: "string", enum: ["a", "b"] }), z.record(z.enum(["a", "b"]), z.number())],
    [record({ type: "integer" }), z.record(z.int(), z.number())],
    // No version has these.
    [text(raw`^[\w'+.-]{1,64}@(?:[a-zA-Z\d-]{1,63}\.)+[a-zA-Z]{2,63}$`, "email"), z.email()],
    [text(raw`^\+[1-9][0-9]{6,14}$`, "e164"), z.e164()],
  ] as const) {
    const name = JSON.stringify(other);
    assert.equal(
      change(other, installed, "spelling") + change(installed, other, "spelling"),
      "",
      name,
    );
    assert.notEqual(change(other, installed, "none"), "", name);
  }
});

test("a narrower type, option or pattern is refused", () => {
  const { datetime, time } = z.iso;
  for (const [at, [from, to]] of (
    [
      [z.string(), z.email()],
      [text(EMAIL, "email"), z.uuid()],
      [text(EMAIL, "email"), z.email().endsWith(".com")],
      [text(EMAIL, "email"), z.email().max(20)],
      [text(EMAIL, "email"), z.email({ pattern: /^.+@example\.com$/ })],
      [z.email({ pattern: /@a\.test$/ }), z.email({ pattern: /@b\.test$/ })],
      [z.email({ pattern: z.regexes.html5Email }), z.email()],
      [z.email({ pattern: z.regexes.unicodeEmail }), z.email()],
      [z.guid(), z.uuid()],
      [z.uuid(), z.uuidv4()],
      [z.uuidv4(), z.uuidv7()],
      [datetime({ offset: true }), datetime()],
      [datetime({ local: true }), datetime()],
      [datetime(), datetime({ precision: 3 })],
      [datetime({ precision: 4 }), datetime({ precision: 5 })],
      [time(), time({ precision: 0 })],
      [z.string().regex(/^[a-z]+$/), z.string().regex(/^[a-y]+$/)],
      [pair, z.tuple([z.number()])],
      [pair, z.tuple([z.number(), z.string()])],
      [pair, z.tuple([z.number(), z.number(), z.number()])],
      [{ ...pair, additionalItems: number }, z.tuple([z.number(), z.number()])],
      [z.tuple([z.number().optional()]), z.tuple([z.number()])],
      [z.array(z.number()), z.array(z.number()).length(2)],
      [z.record(z.enum(["a"]), z.number()), z.record(z.enum(["a", "b"]), z.number())],
      [z.partialRecord(z.enum(["a"]), z.number()), z.object({ a: z.number() })],
    ] as const
  ).entries()) {
    assert.notEqual(change(from, to), "", `change ${at}`);
  }
});

test("a new property is no matter of spelling", () => {
  const from = z.object({});
  const to = z.object({ note: z.string().optional() });
  assert.match(change(from, to, "spelling"), /only the reader schema declares this property/);
});
