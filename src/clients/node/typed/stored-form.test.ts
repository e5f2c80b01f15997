import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { describe, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { type } from "arktype";
import * as v from "valibot";
import { z } from "zod";
import { jsonCheckOf } from "#schemas/formats";
import { type Codec, codecOf, json } from "./codec.ts";
import { jsonSchemasOf } from "./json-schema-of.ts";
import type { StandardSchema } from "./standard-schema.ts";
import type { JsonOptions } from "./stored-form.ts";
import { traitsOf } from "./zod-traits.ts";

async function roundTrip(schema: StandardSchema, value: unknown, options?: JsonOptions) {
  const codec = json(schema, options);
  const bytes = await codec.encode(value);
  const stored: unknown = JSON.parse(Buffer.from(bytes).toString());
  assert.deepEqual(await codec.decode(bytes), await codec.decode(bytes), "all reads are equal");
  return { stored, read: await codec.decode(bytes) };
}

const storedOf = async (...given: Parameters<typeof roundTrip>) =>
  (await roundTrip(...given)).stored;

describe("what JSON cannot represent", () => {
  test("a Date is read back where the schema wants one, and only there", async () => {
    const value = { at: new Date(5), text: new Date(6).toISOString() };
    for (const schema of [
      z.object({ at: z.date(), text: z.string() }),
      z.object({ at: z.union([z.date(), z.null()]), text: z.string() }),
      v.object({ at: v.date(), text: v.string() }),
      type({ at: "Date", text: "string" }),
    ]) {
      assert.deepEqual((await roundTrip(schema, value)).read, value);
    }
    const bytes = Buffer.from(JSON.stringify(value.at));
    assert.throws(() => json(z.coerce.number()).decode(bytes), /expected number/);
  });

  test("a value that would be invalid when it is read is refused", async () => {
    for (const [schema, value] of [
      [z.object({ a: z.set(z.string()) }), { a: new Set(["x"]) }],
      [z.object({ a: z.instanceof(Uint8Array) }), { a: Uint8Array.of(1) }],
      [z.object({ a: z.array(z.string().optional()) }), { a: [undefined] }],
      [v.object({ a: v.number() }), { a: Infinity }],
    ] as const) {
      await assert.rejects(roundTrip(schema, value), /would be invalid when it is read: a/);
    }
  });

  test("one that is read as another valid value is rejected, unless that is allowed", async () => {
    const schema = z.object({ at: z.date().optional(), meta: z.unknown() });
    for (const seen of [new Map([[1, 2]]), new Error("x"), NaN, new Date(NaN)]) {
      await assert.rejects(
        roundTrip(schema, { at: new Date(5), meta: { seen } }),
        /changes the field meta\.seen.*convert it.*lossy: "allow"/,
      );
    }
    const value = { meta: { seen: new Map() } };
    assert.deepEqual(await storedOf(schema, value, { lossy: "allow" }), { meta: { seen: {} } });
  });

  test("a Date, toJSON and an undefined field are valid where the schema takes any value", async () => {
    const meta = { at: new Date(5), url: new URL("https://a.example"), none: undefined, zero: -0 };
    assert.deepEqual((await roundTrip(z.object({ meta: z.unknown() }), { meta })).read, {
      meta: { at: "1970-01-01T00:00:00.005Z", url: "https://a.example/", zero: 0 },
    });
  });

  test("a stripped field matters only if it is kept", async () => {
    const schema = z.object({ id: z.number() });
    const value = { id: 1, tags: new Set(["a"]) };
    assert.deepEqual(await storedOf(schema, value), { id: 1 });
    await assert.rejects(roundTrip(schema, value, { unknownFields: "keep" }), /tags is a Set/);
  });
});

describe("defaults", () => {
  test("are stored, so each read gets the same, and the passed value is not changed", async () => {
    const id = (): string => randomUUID();
    for (const item of [
      z.object({ id: z.uuid().default(id) }),
      z.object({ id: z.coerce.string().default(id) }),
      z.object({ id: z.string().catch(id) }),
      z.object({ id: z.string().default(id) }).refine(() => Promise.resolve(true)),
      z.strictObject({ id: z.string().default(id) }).transform((each) => ({ ...each, n: 1 })),
      v.object({ id: v.optional(v.string(), id) }),
      type({ id: ["string", "=", id] }),
    ]) {
      for (const _ of [1, 2]) {
        const stored = await storedOf(item, Object.freeze({}));
        assert.match(JSON.stringify(stored), /^\{"id":"[\w-]{36}"\}$/);
      }
    }
    const list = z.array(z.object({ id: z.uuid().default(id) }));
    const ids = (await storedOf(list, [{}, {}, {}])) as { id: string }[];
    assert.equal(new Set(ids.map((each) => each.id)).size, 3);
  });

  test("are stored although a clock has not moved", async () => {
    const at = () => new Date(5);
    assert.deepEqual(await storedOf(z.object({ at: z.date().default(at) }), {}), {
      at: at().toJSON(),
    });
    assert.deepEqual(await storedOf(v.object({ n: v.nullish(v.number(), () => 5) }), { n: null }), {
      n: 5,
    });
  });

  test("are left out if they would be read as something else, like computed fields", async () => {
    const schema = z
      .object({
        cents: z
          .number()
          .transform((euros) => euros * 100)
          .default(5),
        mail: z.email().default(""),
        big: z.coerce.bigint().default(1n),
        n: z.number().default(1),
      })
      .transform((each) => ({ ...each, twice: each.n * 2 }));
    const read = { cents: 5, mail: "", big: 1n, n: 1, twice: 2 };
    assert.deepEqual(await roundTrip(schema, {}), { stored: { n: 1 }, read });
  });

  test("are left out from the moment that they are no valid input", async () => {
    let next = 8;
    const schema = z.object({
      n: z
        .number()
        .max(9)
        .default(() => next),
    });
    for (; next < 10; next++) assert.deepEqual(await storedOf(schema, {}), { n: next });
    assert.deepEqual(await roundTrip(schema, {}), { stored: {}, read: { n: 10 } });
  });

  test("do not hide that JSON loses a required field", async () => {
    const schema = z.object({ n: z.number().default(1), data: z.unknown() });
    await assert.rejects(roundTrip(schema, { data: undefined }), /invalid when it is read: data/);
  });

  test("do not bring back what toJSON hides", async () => {
    const schema = z.object({ hash: z.string().optional() });
    const user = { hash: "secret", toJSON: () => ({}) };
    assert.deepEqual(await storedOf(schema, user, { lossy: "allow" }), {});
  });

  test("one that a transformation hides is rejected", async () => {
    const schema = z
      .object({ id: z.uuid().default(randomUUID) })
      .transform(({ id }) => ({ key: id }));
    await assert.rejects(roundTrip(schema, {}), /changes the field key differently on each read/);
  });
});

describe("fields that the schema strips", () => {
  const user = { name: "a", hash: "x", cards: [{ last: 1, pin: 2 }] };

  test("are stored only on request", async () => {
    const schema = z.object({ name: z.string(), cards: z.array(z.object({ last: z.number() })) });
    assert.deepEqual(await storedOf(schema, user, { unknownFields: "keep" }), user);
  });

  test("are dropped", async () => {
    const card = z.object({ last: z.number() });
    const plain = z.object({ name: z.string(), cards: z.array(card) });
    for (const schema of [
      plain,
      plain.transform(({ name, cards }) => ({ who: name, count: cards.length })),
      plain.refine(() => Promise.resolve(true)),
      v.object({ name: v.string(), cards: v.array(v.object({ last: v.number() })) }),
      type({ name: "string", cards: [{ last: "number", "+": "delete" }, "[]"], "+": "delete" }),
    ]) {
      assert.deepEqual(await storedOf(schema, user), { name: "a", cards: [{ last: 1 }] });
    }
    const inherited: unknown = JSON.parse('{"last":1,"constructor":2,"__proto__":{"a":3}}');
    assert.deepEqual(await storedOf(card, inherited), { last: 1 });
    const wide = Object.fromEntries(Array.from({ length: 2_000 }, (_, at) => [`f${at}`, at]));
    assert.deepEqual(await storedOf(card, { ...wide, last: 1 }), { last: 1 });
    assert.throws(() => json(card, { unknownFields: "strip" as "drop" }), /"drop" or "keep"/);
  });

  test("do not include those that a transformation uses", async () => {
    const renamed = z.object({ old: z.unknown() }).transform(({ old }) => ({ renamed: old }));
    assert.deepEqual(await storedOf(renamed, { old: { a: 1 } }), { old: { a: 1 } });
    const typed = z
      .object({ a: z.any(), b: z.any() })
      .transform(({ a, b }) => typeof a === typeof b);
    assert.deepEqual(await storedOf(typed, { a: 1, b: "", hash: 2 }), { a: 1, b: "" });
    const counted = z
      .object({ a: z.any().optional() })
      .transform(({ a }) => ({ n: String(a).length }));
    assert.deepEqual(await storedOf(counted, { a: 1, hash: 2 }), { a: 1 });
  });
});

test("a schema in place of a codec means its JSON, unless it is a codec of bytes", async () => {
  const bytes = Buffer.from('{"a":1}');
  for (const schema of [
    z.object({ a: z.number() }),
    v.object({ a: v.number() }),
    type({ a: "number" }),
  ]) {
    const codec = codecOf(schema as never) as Codec<unknown>;
    assert.deepEqual([await codec.encode({ a: 1 }), await codec.decode(bytes)], [bytes, { a: 1 }]);
  }
  const hex = z.codec(z.instanceof(Uint8Array), z.string(), {
    decode: (read) => Buffer.from(read).toString("hex"),
    encode: (text) => new Uint8Array(Buffer.from(text, "hex")),
  });
  assert.equal(codecOf(hex as never), hex);
});

test("typed() and json() reject an unusable argument before any record is read", () => {
  assert.throws(() => codecOf(json as never), /not a function: call it/);
  assert.throws(() => codecOf("json" as never), /not "json": for JSON, use/);
  assert.throws(() => json({ a: z.number() } as never), /Standard Schema, such as z\.object/);
});

test("an asynchronous function of zod that fails for a changed copy leaves no unhandled rejection", async () => {
  const schema = z.object({ user: z.coerce.string() }).transform(async ({ user }) => {
    await Promise.resolve();
    if (user !== "ann") throw new Error("no such user");
    return { name: "Ann" };
  });
  assert.deepEqual(await storedOf(schema, { user: "ann" }), { user: "ann" });
  // The runner fails the test for an unhandled rejection, which Node reports at the end of a turn.
  await nextTurn();
});

test("a value that zod accepts and its JSON Schema refuses is checked before it is sent", () => {
  for (const [schema, value] of [
    [z.ipv6(), "::ffff:192.0.2.1"],
    [z.cidrv6(), "::ffff:192.0.2.0/120"],
    [z.url().startsWith("https:"), " https://example.com"],
    [z.string().includes("x", { position: 2 }), "a\nax"],
    [z.object({ a: z.int() }).and(z.record(z.string().regex(/^x/), z.int())), { a: 1, x: 2 }],
  ] as const) {
    assert.ok(schema.safeParse(value).success);
    assert.ok(jsonCheckOf(jsonSchemasOf(schema)[0])?.(value));
    assert.notEqual(traitsOf(schema).fitsJsonSchema, "always");
  }
});

test("a field that one branch of a union uses is dropped from the other", async () => {
  const login = z.object({ kind: z.literal("login"), password: z.string() });
  const schema = z.union([
    login.transform(({ kind, password }) => ({ kind, length: password.length })),
    z.object({ kind: z.literal("logout") }),
  ]);
  for (let round = 0; round < 2; round++) {
    const used = { kind: "login", password: "x" };
    assert.deepEqual(await storedOf(schema, used), used);
    const stripped = { kind: "logout", password: "x" };
    assert.deepEqual(await storedOf(schema, stripped), { kind: "logout" });
  }
});
