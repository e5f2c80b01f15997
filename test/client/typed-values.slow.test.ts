/**
 * Seeded schemas from the everyday parts of zod, Valibot and ArkType, and values for them. Each value is
 * refused before it is sent, or a validating topic accepts it and it is read back equal.
 */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { toStandardJsonSchema } from "@valibot/to-json-schema";
import { type } from "arktype";
import * as v from "valibot";
import { z } from "zod";
import { seededRandom } from "../../src/base/index.ts";
import { json, type StandardJsonSchema } from "../../src/clients/node/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";

const SEEDS = Number(process.env["TYPED_SEEDS"] ?? 20);
const VALUES_PER_SCHEMA = 40;

const server = await startTestServer();
after(() => server.close());
const client = server.client();

/** A generated default is the same until the clock moves, which it does before the records are read. */
let clock = 0;
const generated = (): string => `id-${clock}`;

const TEXTS = ["abc", "ABC", " abc ", "", "😀", "a\nabc", "\ud800"];
const MAILS = ["a@b.co", " a@b.co ", "A@B.CO", "none"];
const NUMBERS = [0, -0, 3, 0.3, 0.1 + 0.2, -7, 1e21, NaN, Infinity];
const TIMES = [new Date(5), "2026-01-31T12:00:00Z", "2026-01-31T12:00:00.000Z"];
const MIXED = [5, "5", "x", true, null, undefined, [1], { a: 1 }];
const ANY = [...MIXED, new Date(5), new Map(), NaN, [undefined]];

type Leaf<S> = readonly [schema: S, values: readonly unknown[]];

interface Library<S> {
  readonly leaves: readonly Leaf<S>[];
  /** These have no JSON Schema, so they are tried with `json()`. */
  readonly unregistered: readonly Leaf<S>[];
  /** As fields: each may be missing. */
  readonly defaults: readonly Leaf<unknown>[];
  readonly objects: readonly ((fields: Record<string, never>) => S)[];
  optional(schema: S): unknown;
  nullable(schema: S): S;
  array(schema: S): S;
  record(schema: S): S;
  tuple(first: S, second: S): S;
  tagged(first: S, second: S): S;
  standard(schema: S): StandardJsonSchema;
}

const ZOD: Library<z.ZodType> = {
  leaves: [
    [z.string().min(2).max(3), TEXTS],
    [z.string().regex(/^[a-c]+$/i), TEXTS],
    [z.string().regex(/^abc$/m), TEXTS],
    [z.string().trim().length(3), TEXTS],
    [z.string().trim().toLowerCase().pipe(z.email()), MAILS],
    [z.string().trim().check(z.email()), MAILS],
    [z.string().toUpperCase().startsWith("A"), TEXTS],
    [z.string().transform((text) => text.length), TEXTS],
    [z.url(), ["https://a.example", " https://a.example/ü "]],
    [z.number().multipleOf(0.1), NUMBERS],
    [z.int().nonnegative(), NUMBERS],
    [z.number().transform((euros) => euros * 100), NUMBERS],
    [z.coerce.number(), MIXED],
    [z.coerce.number().transform((n) => n + 1), MIXED],
    [z.coerce.string(), MIXED],
    [z.coerce.boolean(), MIXED],
    [z.number().catch(1), ANY],
    [z.enum(["x", "y"]).catch("y"), MIXED],
    [z.object({ a: z.string() }).catch({ a: "none" }), MIXED],
    [z.preprocess(String, z.string()), MIXED],
    [z.union([z.string(), z.number(), z.literal(true)]), MIXED],
    [z.iso.datetime().transform((text) => new Date(text)), TIMES],
    [z.email().catch(""), ["", ...MAILS]],
    [z.stringbool(), ["yes", "0", true]],
    [z.unknown(), ANY],
  ],
  unregistered: [
    [z.date(), TIMES],
    [z.coerce.date(), TIMES],
    [z.coerce.bigint(), [5, "5", 5n]],
    [z.set(z.number()), [new Set([1])]],
  ],
  defaults: [
    [z.string().default(generated), TEXTS],
    [z.string().trim().prefault(" a "), TEXTS],
    [z.array(z.number()).default([]), [[1]]],
    [z.string().transform(Number).default(3), ["4"]],
    [z.object({ id: z.string().default(generated) }).prefault({}), [{}]],
  ],
  objects: [z.object, z.object, z.strictObject, z.looseObject],
  optional: (schema) => schema.optional(),
  nullable: (schema) => schema.nullable(),
  array: (schema) => z.array(schema),
  record: (schema) => z.record(z.string(), schema),
  tuple: (first, second) => z.tuple([first, second]),
  tagged: (first, second) =>
    z.discriminatedUnion("kind", [
      z.object({ kind: z.literal(0), of: first }),
      z.object({ kind: z.literal(1), of: second }),
    ]),
  standard: (schema) => schema,
};

const VALIBOT: Library<v.GenericSchema> = {
  leaves: [
    [v.pipe(v.string(), v.minLength(2), v.maxLength(3)), TEXTS],
    [v.pipe(v.string(), v.regex(/^.{2,3}$/)), TEXTS],
    [v.pipe(v.string(), v.email()), MAILS],
    [v.pipe(v.string(), v.transform(Number), v.number()), ["5", "x"]],
    [v.pipe(v.number(), v.integer(), v.minValue(0)), NUMBERS],
    [v.pipe(v.number(), v.multipleOf(0.1)), NUMBERS],
    [v.number(), NUMBERS],
    [v.pipe(v.string(), v.isoTimestamp()), TIMES],
    [v.fallback(v.number(), 1), ANY],
    [v.picklist(["x", "y"]), MIXED],
    [v.union([v.string(), v.boolean()]), MIXED],
    [v.unknown(), ANY],
  ],
  unregistered: [
    [v.date(), TIMES],
    [v.pipe(v.string(), v.trim(), v.email()), MAILS],
    [v.pipe(v.string(), v.regex(/^abc$/i)), TEXTS],
  ],
  defaults: [
    [v.optional(v.string(), generated), TEXTS],
    [v.nullish(v.string(), generated), [null, "a"]],
    [v.optional(v.pipe(v.string(), v.transform(Number)), "3"), ["4"]],
  ],
  objects: [v.object, v.object, v.strictObject, v.looseObject],
  optional: (schema) => v.optional(schema),
  nullable: (schema) => v.nullable(schema),
  array: (schema) => v.array(schema),
  record: (schema) => v.record(v.string(), schema),
  tuple: (first, second) => v.tuple([first, second]),
  tagged: (first, second) =>
    v.variant("kind", [
      v.object({ kind: v.literal(0), of: first }),
      v.object({ kind: v.literal(1), of: second }),
    ]),
  standard: (schema) => toStandardJsonSchema(schema),
};

/** Without inference, which would take the compiler long. */
const ark = (definition: unknown): unknown => type.raw(definition);

const ARKTYPE: Library<unknown> = {
  leaves: [
    ["2 <= string <= 3", TEXTS],
    [/^[a-c]+$/i, TEXTS],
    ["string.email", MAILS],
    [["string.trim", "|>", "string.email"], MAILS],
    ["string.lower", TEXTS],
    ["string.numeric.parse", ["5", "x"]],
    ["string.date.iso.parse", TIMES],
    ["number.integer >= 0", NUMBERS],
    ["number", NUMBERS],
    ["'x' | 5 | boolean", MIXED],
    ["Date", TIMES],
    ["unknown", ANY],
  ],
  unregistered: [["Set", [new Set()]]],
  defaults: [
    [["string", "=", generated], TEXTS],
    ["number = 3", NUMBERS],
    ["string.numeric.parse = '3'", ["4"]],
  ],
  objects: ["ignore", "delete", "delete", "reject"].map((rule) => (fields) => ({
    ...fields,
    "+": rule,
  })),
  optional: (schema) => [schema, "?"],
  nullable: (schema) => [schema, "|", "null"],
  array: (schema) => [schema, "[]"],
  record: (schema) => ({ "[string]": schema }),
  tuple: (first, second) => [first, second],
  tagged: (first, second) => [{ kind: "0", of: first }, "|", { kind: "1", of: second }],
  standard: (schema) => ark(schema) as StandardJsonSchema,
};

function generate<S>(library: Library<S>, seed: number, isRegistered: boolean) {
  const random = seededRandom(seed);
  const below = (count: number): number => random.u32() % count;
  const pick = <T>(list: readonly T[]): T => list[below(list.length)] as T;
  type Part<T> = readonly [schema: T, value: () => unknown];
  const leaf = <T>(leaves: readonly Leaf<T>[]): Part<T> => {
    const [schema, values] = pick(leaves);
    return [schema, () => pick(values)];
  };
  const field = (depth: number): Part<unknown> => {
    const kind = below(4);
    if (kind > 1) return part(depth);
    if (kind === 0) {
      return leaf(library.defaults.map(([each, values]) => [each, [pick(values), undefined]]));
    }
    const [schema, value] = part(depth);
    return [library.optional(schema), () => (below(2) === 0 ? undefined : value())];
  };
  const object = (depth: number): Part<S> => {
    const fields = ["a", "b", "c"].slice(below(3)).map((name) => [name, field(depth + 1)] as const);
    const schemas = Object.fromEntries(fields.map(([name, [schema]]) => [name, schema as never]));
    const value = (): unknown => {
      const entries = fields.map(([name, [, each]]) => [name, each()]);
      if (below(4) === 0) entries.push(["unknown", "secret"]);
      return Object.fromEntries(entries.filter(([, each]) => each !== undefined || below(4) === 0));
    };
    return [pick(library.objects)(schemas), value];
  };
  const part = (depth: number): Part<S> => {
    const kind = depth > 2 ? 6 : below(14);
    if (kind > 5) {
      return leaf(!isRegistered && below(3) === 0 ? library.unregistered : library.leaves);
    }
    if (kind === 0) return object(depth);
    const [first, a] = part(depth + 1);
    const [second, b] = part(depth + 1);
    if (kind === 1) return [library.nullable(first), () => (below(3) === 0 ? null : a())];
    if (kind === 2) return [library.array(first), () => Array.from({ length: below(3) }, a)];
    if (kind === 3) return [library.record(first), () => ({ [`key${below(9)}`]: a() })];
    if (kind === 4) return [library.tuple(first, second), () => [a(), b()]];
    return [
      library.tagged(first, second),
      () => (below(2) === 0 ? { kind: 0, of: a() } : { kind: 1, of: b() }),
    ];
  };
  const [schema, value] = object(0);
  return {
    schema: library.standard(schema),
    values: Array.from({ length: VALUES_PER_SCHEMA }, value),
  };
}

/**
 * JSON has no undefined field and no negative zero, and neither changes what a value means. A date is read as text where
 * the schema accepts that too.
 */
function comparable(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(comparable);
  if (value === 0) return 0;
  if (value instanceof Date) return value.toISOString();
  if (typeof value !== "object" || value?.constructor !== Object) return value;
  const entries = Object.entries(value).filter(([, each]) => each !== undefined);
  return Object.fromEntries(entries.map(([name, each]) => [name, comparable(each)]));
}

const LIBRARIES: Record<string, Library<unknown>> = {
  zod: ZOD,
  valibot: VALIBOT,
  arktype: ARKTYPE,
};

for (const [name, library] of Object.entries(LIBRARIES)) {
  test(`${name}: a value is refused before it is sent, or accepted and read back equal`, async (t) => {
    let valid = 0;
    let sent = 0;
    for (let seed = 0; seed < SEEDS; seed++) {
      const topic = `${name}-${seed}`;
      const isRegistered = seed % 5 !== 0;
      const { schema, values } = generate(library, seed, isRegistered);
      const options = { lossy: "refuse", unknownFields: seed % 2 === 0 ? "drop" : "keep" } as const;
      await client.createTopic(
        topic,
        isRegistered ? { settings: { "schema.validation": "value" } } : {},
      );
      const codec = isRegistered
        ? await client.registerSchema(topic, schema, options)
        : json(schema, options);
      const typed = client.topic(topic).typed(codec);
      const expected: unknown[] = [];
      const producer = typed.producer();
      for (const value of values) {
        clock += 1;
        const result = await schema["~standard"].validate(value);
        if (result.issues === undefined) valid += 1;
        const refusal = await producer.send(value).then(() => undefined, String);
        if (refusal !== undefined) assert.match(refusal, /not sent: /, topic);
        else expected.push(result.issues === undefined ? result.value : assert.fail(topic));
      }
      await assert.doesNotReject(producer.close(), topic);
      clock += 1;
      const read: unknown[] = [];
      for await (const { value } of typed.values({ onInvalid: () => assert.fail(topic) })) {
        read.push(value);
      }
      assert.deepEqual({ [topic]: comparable(read) }, { [topic]: comparable(expected) });
      sent += read.length;
    }
    t.diagnostic(`${sent} of ${valid} valid values were sent`);
    assert.ok(sent > 0.7 * valid && sent > 5 * SEEDS, "refusing everything is no solution");
  });
}

const Loose = z.object({
  code: z.string().regex(/^[a-z]+$/i),
  mail: z.string().trim().check(z.email()),
  count: z.coerce.number(),
  level: z.number().catch(1),
  cents: z.number().transform((euros) => euros * 100),
});
const LOOSE = { code: "AB", mail: " a@b.co ", count: "5", level: "high", cents: 2 };

test("a validating topic gets what the schema has made of a value, and another topic the value", async () => {
  await client.createTopic("checked", { settings: { "schema.validation": "value" } });
  await client.createTopic("unchecked");
  const fitting = { code: "AB", mail: "a@b.co", count: 5, level: 1, cents: 2 };
  for (const [name, stored] of [
    ["checked", fitting],
    ["unchecked", LOOSE],
  ] as const) {
    const topic = client.topic(name);
    await topic.typed(await client.registerSchema(name, Loose)).produce(LOOSE as never);
    assert.deepEqual((await topic.read(0)).json(), stored);
  }
});

test("a generated default makes no new version", async () => {
  for (const value of [() => String(clock++), () => String(clock)]) {
    clock += 1;
    const schema = z.object({ id: z.string().default(value) });
    assert.equal((await client.registerSchema("generated", schema)).version, 1);
  }
});

test("a program whose schema is registered verbatim still starts, at each level", async () => {
  for (const compatibility of ["BACKWARD", "FULL_TRANSITIVE"]) {
    const schema = Loose.extend({ id: z.string().default(() => String(clock++)) });
    const released = JSON.stringify(schema["~standard"].jsonSchema.input({ target: "draft-07" }));
    const call = async (method: string, path: string, body: object): Promise<void> =>
      assert.ok(
        (await fetch(server.schemaRegistry + path, { method, body: JSON.stringify(body) })).ok,
      );
    await call("POST", `/subjects/${compatibility}-value/versions`, {
      schemaType: "JSON",
      schema: released,
      compatibilityPolicy: "LENIENT",
    });
    await call("PUT", `/config/${compatibility}-value`, { compatibility });
    for (const _ of [1, 2]) {
      const { version } = await client.registerSchema(compatibility, schema);
      assert.equal(version, compatibility === "BACKWARD" ? 2 : 1);
    }
  }
});
