import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { asMeant, parseMoment, pathAsMeant } from "./user-input.ts";

const lookups = {
  home: () => "/home/ann",
  exists: (path: string) => path === '"kept"' || path === "kept ",
};

test("surrounding quotes and white space are removed", () => {
  for (const [typed, meant] of [
    ["/data", "/data"],
    ['"/data"', "/data"],
    ["'/data'\r", "/data"],
    [" /my data\t ", "/my data"],
    ['"a","b"', '"a","b"'],
    ["it's", "it's"],
    ['"', '"'],
    ['""', ""],
    [" ", ""],
  ] as const) {
    assert.equal(asMeant(typed), meant, JSON.stringify(typed));
  }
});

describe("a path", () => {
  test("may start with the home directory, and is kept if it exists as typed", () => {
    for (const [typed, meant] of [
      ["~/log", "/home/ann/log"],
      ['"~/log"\r', "/home/ann/log"],
      ["~", "/home/ann"],
      ["~bob/log", "~bob/log"],
      ["a~/b", "a~/b"],
      ["", ""],
      ["kept ", "kept "],
      ['"kept"', '"kept"'],
      ["'kept'", "kept"],
      ["/cost in $/a$b/100%", "/cost in $/a$b/100%"],
    ] as const) {
      assert.equal(pathAsMeant(typed, lookups), meant, JSON.stringify(typed));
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
      assert.throws(() => pathAsMeant(typed, lookups), refusal(/only a shell expands/), typed);
    }
    assert.throws(
      () => pathAsMeant("a\nb", lookups),
      refusal(/^"a\\nb" contains a control character$/),
    );
    const secret = "-----BEGIN PRIVATE KEY-----\nMIGHAgEA";
    assert.throws(
      () => pathAsMeant(secret, lookups),
      refusal(/^the value looks like the contents of a PEM file/),
    );
    for (const home of [() => "", () => assert.fail("none")]) {
      assert.throws(() => pathAsMeant("~/a", { ...lookups, home }), refusal(/no home directory/));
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
      ["Sat Jan 3 12:30:15 2026 +0200", "2026-01-03T10:30:15.000Z"],
      ["Thu, 31 Dec 2026 12:30:15 -0800", "2026-12-31T20:30:15.000Z"],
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
    ...["2026-01-31 12:00:00 CET", "2026-01-31 12:00:00+2", "Sat Jan 31 12:00:00 2026"],
    ...["Mon Feb 30 12:00:00 2026 +0200", "Sat Jax 31 12:00:00 2026 +0200"],
    ...["2026-01-31T24:00", "2026-01-31T12:60", "2026-01-31T12:00:60", "2026-01-31T12"],
    ...["2026-01-31T12:00+25:00", "2026-1-31", "31.01.2026", "01/02/2026", "", "now", "2026"],
  ]) {
    assert.equal(parseMoment(text), undefined, text);
  }
});
