import assert from "node:assert/strict";
import { test } from "node:test";
import { loadCron, occurrenceAfter } from "./cron.ts";

await loadCron();

/** The next three occurrences in Berlin, as day and time in UTC. */
function after(time: string, cron: string): string {
  let atMs = Date.parse(time);
  const next = (): string =>
    new Date((atMs = occurrenceAfter(atMs, { cron, timeZone: "Europe/Berlin" })))
      .toJSON()
      .slice(8, 16);
  return [next(), next(), next()].join(" ");
}

test("a time that daylight saving skips occurs at the change", () => {
  assert.equal(after("2027-03-27T00:00Z", "30 2 * * *"), "27T01:30 28T01:00 29T00:30");
  assert.equal(after("2027-03-28T00:00Z", "*/30 * * * *"), "28T00:30 28T01:00 28T01:30");
});

test("in the repeated hour, a fixed time occurs once, and an interval continues", () => {
  assert.equal(after("2027-10-30T00:00Z", "30 2 * * *"), "30T00:30 31T00:30 01T01:30");
  assert.equal(after("2027-10-31T01:10Z", "30 2 * * *"), "01T01:30 02T01:30 03T01:30");
  assert.equal(after("2027-10-31T00:00Z", "*/30 * * * *"), "31T00:30 31T01:00 31T01:30");
  assert.equal(after("2027-10-30T23:30Z", "0 * * * *"), "31T00:00 31T01:00 31T02:00");
});

test("the default zone is UTC, also on a server in another one", (t) => {
  const { TZ } = process.env;
  t.after(() => (TZ === undefined ? delete process.env["TZ"] : (process.env["TZ"] = TZ)));
  process.env["TZ"] = "Asia/Tokyo";
  assert.equal(occurrenceAfter(1, { cron: "0 12 * * *" }), 12 * 3_600_000);
});

test("a step can begin at a number", () => {
  assert.equal(after("2027-01-01T00:01Z", "0/15 * * * *"), "01T00:15 01T00:30 01T00:45");
  assert.equal(after("2027-01-01T00:01Z", "40/15 * * * *"), "01T00:40 01T00:55 01T01:40");
});

test("the first of six fields is the second, even while daylight saving time changes", () => {
  for (const time of ["2027-03-28T00:50Z", "2027-10-30T23:50Z", "2027-10-31T00:50Z"]) {
    const rule = { cron: "*/15 * * * * *", timeZone: "Europe/Berlin" };
    for (let atMs = Date.parse(time), left = 60; left > 0; left--, atMs += 15_000) {
      assert.equal(occurrenceAfter(atMs, rule), atMs + 15_000);
      assert.equal(occurrenceAfter(atMs + 14_999, rule), atMs + 15_000);
    }
  }
});

test("an interval has the same times whenever it is evaluated", () => {
  const times = [0, 1, 6_999, 7_000].map((nowMs) => occurrenceAfter(nowMs, { everyMs: 7_000 }));
  assert.deepEqual(times, [7_000, 7_000, 7_000, 14_000]);
});

test("an error recommends only the forms that are accepted", () => {
  for (const cron of ["every 15 seconds", "* * * * * * *", "@often", "@daily * * * *"]) {
    assert.throws(() => occurrenceAfter(1, { cron }), /: it (needs five fields, or six|is not an)/);
  }
});

test("a bad expression or zone is refused by name", () => {
  for (const cron of ["61 * * * *", "60 * * * * *", "2030-01-01T00:00:00", "0 0 30 2 *", " "]) {
    assert.throws(() => occurrenceAfter(1, { cron }), {
      code: "INVALID_ARGUMENT",
      message: /^cron ".*" is invalid: .*for example/,
    });
  }
  assert.throws(
    () => occurrenceAfter(1, { cron: "* * * * *", timeZone: "Berlin" }),
    /timeZone "Berlin" is unknown/,
  );
});

test("an expression cannot demand both kinds of days", () => {
  assert.throws(() => occurrenceAfter(1, { cron: "0 0 1 * +MON#5" }), /cannot contain "\+"/);
});
