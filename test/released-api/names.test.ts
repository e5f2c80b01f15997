import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { LAST_RELEASE } from "../fixtures/recorded.ts";
import { observeNames } from "./names.ts";

type Names = Readonly<Record<string, readonly string[]>>;

/** What this version has removed on purpose. Each entry needs an upgrade step. */
const REMOVED = [
  "BookProduceResponse: .warnings[] string",
  "ProduceResponse: .warnings[] string",
  "ScheduleResponse: .results![].held_by string",
  "log.v1.ScheduleResult: 9 held_by 1 9",
];

function lostOf(before: Names, now: Names): string[] {
  // A required query parameter or field of a request may become optional, because every earlier request stays valid.
  const isKept = (name: string, fact: string): boolean => {
    const optional = fact.replace(name.endsWith("Request") ? /^(\.\w+)!/ : /^(\?\w+)!/, "$1");
    return [fact, optional].some((each) => now[name]?.includes(each) === true);
  };
  return Object.entries(before).flatMap(([name, facts]) =>
    facts.filter((fact) => !isKept(name, fact)).map((fact) => `${name}: ${fact}`),
  );
}

test(`the flags, variables, routes, messages, codes, metrics and chart values of ${LAST_RELEASE} remain`, async () => {
  const path = new URL(`../fixtures/release-${LAST_RELEASE}/names.json`, import.meta.url);
  const released = JSON.parse(readFileSync(path, "utf8")) as Names;
  assert.deepEqual(lostOf(released, await observeNames()).sort(), REMOVED.toSorted());
});
