import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { checkTyped, expandPath, parseMoment } from "./user-input.ts";

const lookups = {
  home: () => "/home/ann",
  exists: (path: string) => path === '"kept"' || path === "kept ",
};

describe("a typed value", () => {
  test("is returned unchanged", () => {
    for (const text of ["", "/my data", "it's", "james'", '"', "Zoë 漢字"]) {
      assert.equal(checkTyped(text), text);
    }
  });

  test("is rejected and shown if it has quotes or white space around it, or an invisible character", () => {
    for (const [text, message] of [
      ['"a"', '"\\"a\\"" has quotes or white space around it: remove them'],
      ["''", /^"''" has quotes/],
      [" a", /^" a" has quotes or white space/],
      ["a\r", /^"a\\r" has quotes or white space/],
      ["a\tb", '"a\\tb" contains an invisible character: remove it'],
      ["a\u00a0# old", /^"a\\u00a0# old" contains an invisible/],
      ["a\u{e0041}", /^"a\\udb40\\udc41" contains an invisible/],
    ] as const) {
      assert.throws(() => checkTyped(text), { code: "CONFIGURATION", message });
    }
  });

  test("is not shown if it is a secret or a token", () => {
    assert.throws(() => checkTyped("'abc'", { isSecret: true }), { message: /^the value has/ });
    const token = "eyJhbGciOiJFUzI1NiJ9.eyJzdWIiOiJhbm4ifQ.c2lnbmF0dXJl";
    assert.throws(() => checkTyped(`${token}\n`), { message: /^"\[token\]\\n" has/ });
  });
});

describe("a path", () => {
  test("may start with the home directory, and is kept if it exists as typed", () => {
    for (const [typed, meant] of [
      ["~/log", "/home/ann/log"],
      ["~", "/home/ann"],
      ["~bob/log", "~bob/log"],
      ["a~/b", "a~/b"],
      ["", ""],
      ["kept ", "kept "],
      ['"kept"', '"kept"'],
      ["/cost in $/a$b/100%", "/cost in $/a$b/100%"],
    ] as const) {
      assert.equal(expandPath(typed, lookups), meant, JSON.stringify(typed));
    }
  });

  test("is refused if the text cannot be a path", () => {
    const refusal = (message: RegExp) => ({ code: "CONFIGURATION", message });
    for (const typed of [
      "$HOME/log",
      "/data/${NAME}",
      "/data/$(POD)",
      "%USERPROFILE%\\log",
      "a/$b",
    ]) {
      assert.throws(() => expandPath(typed, lookups), refusal(/only a shell expands/), typed);
    }
    assert.throws(() => expandPath("'kept'", lookups), refusal(/^"'kept'" has quotes/));
    const secret = "-----BEGIN PRIVATE KEY-----\nMIGHAgEA";
    assert.throws(
      () => expandPath(secret, lookups),
      refusal(/^the value looks like the contents of a PEM file/),
    );
    for (const home of [() => "", () => assert.fail("none")]) {
      assert.throws(() => expandPath("~/a", { ...lookups, home }), refusal(/no home directory/));
    }
  });
});

test("a date without a zone is UTC on every machine", () => {
  const before = process.env["TZ"];
  process.env["TZ"] = "America/New_York";
  try {
    for (const [text, iso] of [
      ["2026-01-31", "2026-01-31T00:00:00.000Z"],
      ["2024-02-29", "2024-02-29T00:00:00.000Z"],
      ["2026-01-31T12:30", "2026-01-31T12:30:00.000Z"],
      ["2026-01-31 12:30:15", "2026-01-31T12:30:15.000Z"],
      ["2026-01-31T12:30:15.1234567Z", "2026-01-31T12:30:15.123Z"],
      ["2026-01-31T12:30:15.5+02:00", "2026-01-31T10:30:15.500Z"],
      ["2026-01-31T12:30:15-0530", "2026-01-31T18:00:15.000Z"],
      ["2026-01-31 12:30:15.123456+02", "2026-01-31T10:30:15.123Z"],
      ["2026-01-31 12:30:15.123 UTC", "2026-01-31T12:30:15.123Z"],
      ["2026-01-31 12:30:15 -0530", "2026-01-31T18:00:15.000Z"],
      ["2026-01-31t12:30:15z", "2026-01-31T12:30:15.000Z"],
    ] as const) {
      assert.equal(new Date(parseMoment(text) ?? NaN).toISOString(), iso, text);
    }
  } finally {
    if (before === undefined) delete process.env["TZ"];
    else process.env["TZ"] = before;
  }
});

test("invalid dates are refused", () => {
  for (const text of [
    ...["2026-02-30", "2026-02-29", "2026-04-31", "2026-13-01", "2026-00-10", "2026-01-00"],
    ...["2026-01-31 12:00:00 CET", "2026-01-31 12:00:00+2", "Sat Jan 31 12:00:00 2026 +0200"],
    ...["2026-01-31T24:00", "2026-01-31T12:60", "2026-01-31T12:00:60", "2026-01-31T12"],
    ...["2026-01-31T12:00+25:00", "2026-1-31", "31.01.2026", "01/02/2026", "", "now", "2026"],
  ]) {
    assert.equal(parseMoment(text), undefined, text);
  }
});
