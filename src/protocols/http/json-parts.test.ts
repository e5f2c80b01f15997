import assert from "node:assert/strict";
import { describe, test } from "node:test";
import fc from "fast-check";
import { asObject, JsonList, parseJson } from "#api/codecs";
import type { JsonObject } from "#api/codecs";
import { parseJsonParts } from "./json-parts.ts";
import * as apiLimits from "../../api/codecs/limits.ts";

const clock = { monotonic: () => 0 };

function parse(text: string | Buffer, entriesMax = 100): Promise<JsonObject> {
  return parseJsonParts(Buffer.from(text), { depthMax: apiLimits.jsonDepthMax, entriesMax, clock });
}

const RUNS = 3_000;
const SPACE = fc.constantFrom("", "", "", " ", "\n", "\t", "\r ");
/** Few names, so that some are repeated. */
const NAME = fc.constantFrom('"a"', '"b"', '"\\u0061"', '"__proto__"', '"headers"');
const PLAIN = fc.oneof(
  {
    weight: 30,
    arbitrary: fc.constantFrom(
      ...["0", "-0", "7", "-12", "9007199254740991", "true", "false", "null", '""', '"x"'],
      ...['"\\\\"', '"\\""', '"[{,"', '"\\ud83d\\ude00"', '"\\ud800"', '"😀"', '"\\u0000"'],
      ...['"\ufeff"', '"ü\u2028"'],
    ),
  },
  {
    weight: 1,
    arbitrary: fc.constantFrom(
      ...["9007199254740992", "1.0", "1.5", "01", "-", "nul", '"\\x"', '"\u0001"', "'x'"],
    ),
  },
);

/** Texts of objects, most of them valid JSON. */
const JSON_OBJECT = fc.letrec<Record<"value" | "list" | "object", string>>((tie) => {
  const several = (parts: fc.Arbitrary<string>): fc.Arbitrary<string> =>
    fc.array(parts, { maxLength: 4 }).map((all) => all.join(","));
  const field = fc
    .tuple(SPACE, NAME, SPACE, tie("value"))
    .map(([before, name, after, value]) => `${before}${name}${after}:${value}`);
  return {
    value: fc
      .tuple(SPACE, fc.oneof({ depthSize: "medium" }, PLAIN, tie("list"), tie("object")), SPACE)
      .map((all) => all.join("")),
    list: fc.tuple(SPACE, several(tie("value"))).map((all) => `[${all.join("")}]`),
    object: fc.tuple(SPACE, several(field)).map((all) => `{${all.join("")}}`),
  };
}).object;

interface Change {
  readonly at: number;
  readonly removed: number;
  readonly added: string;
}

/** Characters with a meaning in JSON, and white space that JSON does not allow. */
const CHANGE: fc.Arbitrary<Change> = fc.record({
  at: fc.double({ min: 0, max: 1, noNaN: true }),
  removed: fc.constantFrom(0, 0, 1, 2),
  added: fc.constantFrom(
    ...["", " ", ",", ":", "[", "]", "{", "}", '"', "\\", "1", "-", ".", "e", "[".repeat(15)],
    ...["\u0000", "\u0001", "\u000b", "\u000c", "\u001f", "\u007f", "\u00a0", "\u2028", "\ufeff"],
  ),
});

function change(text: string, { at, removed, added }: Change): string {
  const start = Math.floor(at * text.length);
  return text.slice(0, start) + added + text.slice(start + removed);
}

/** Converts the `JsonList`s to arrays. */
function whole(object: JsonObject): unknown {
  const fields = Object.entries(object).map(([name, value]): [string, unknown] => {
    if (!(value instanceof JsonList)) return [name, value];
    return [name, Array.from({ length: value.length }, (_, at) => value.at(at))];
  });
  return Object.fromEntries(fields);
}

describe("an object with long lists", () => {
  test("is parsed like JSON.parse does, after any change of its text", async () => {
    const refused = { code: "INVALID_ARGUMENT" };
    let accepted = 0;
    await fc.assert(
      fc.asyncProperty(JSON_OBJECT, fc.array(CHANGE, { maxLength: 2 }), async (text, changes) => {
        const changed = Buffer.from(changes.reduce(change, text));
        let expected: JsonObject;
        try {
          expected = asObject(parseJson(changed, apiLimits.jsonDepthMax), "the body");
        } catch {
          await assert.rejects(async () => whole(await parse(changed)), refused);
          return;
        }
        assert.deepEqual(whole(await parse(changed)), expected);
        accepted += 1;
      }),
      { numRuns: RUNS },
    );
    assert.ok(accepted > RUNS / 5 && accepted < RUNS, `${accepted} of ${RUNS} accepted`);
  });

  test("is rejected if it is not JSON", async () => {
    const texts = ['{"a":[1,]', '{"a":[1', '{"a":[1}', '{"a":[]]}', "{", "[1]", '{"a":[1] 2}', "7"];
    for (const text of texts) {
      await assert.rejects(parse(text), { code: "INVALID_ARGUMENT" }, text);
    }
    for (const text of ['{"a":[1,]}', '{"a":[,1]}', '{"a":[1 2]}', '{"a":[{]}']) {
      await assert.rejects(
        async () => whole(await parse(text)),
        { code: "INVALID_ARGUMENT" },
        text,
      );
    }
  });

  test("is rejected as soon as it has too many entries, or an entry has too many values", async () => {
    // The text after the limit is not JSON: parsing must stop before it.
    const many = `{"records":[${"1,".repeat(101)}}`;
    await assert.rejects(parse(many), { code: "BATCH_TOO_LARGE" });
    const headers = `{"records":[{"headers":[${"{},".repeat(apiLimits.jsonMarksMax)}}`;
    await assert.rejects(parse(headers), { code: "INVALID_ARGUMENT", message: /too many headers/ });
  });
});
