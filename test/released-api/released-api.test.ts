/**
 * Compares the operator's API with a recording from the time when each codec, route and schema was
 * written by hand. The recording does not change: the API may only grow.
 */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import type { ServerStatus } from "../../src/base/index.ts";
import { OPENAPI } from "../../src/protocols/http/openapi/document.ts";
import { releasesSince } from "../fixtures/recorded.ts";
import { observeNames } from "./names.ts";
import { observeMessage, observeOpenApi, observeRoutes } from "./observe.ts";

type Names = Readonly<Record<string, readonly string[]>>;

interface Recording {
  readonly messages: readonly (readonly [message: string, hex: string, seen: unknown])[];
  /** What the cluster answers to the gateway. */
  readonly answers: Readonly<Record<string, string>>;
  readonly status: ServerStatus;
  readonly routes: readonly (readonly [request: string, seen: unknown])[];
  readonly openApi: Names;
}

const { messages, answers, status, routes, openApi } = JSON.parse(
  readFileSync(new URL("../fixtures/released-api.json", import.meta.url), "utf8"),
) as Recording;

test("the messages of cluster.v1.Cluster keep their values and their bytes", () => {
  assert.deepEqual(
    messages.map(([message, hex]) => [message, hex, observeMessage(message, hex)]),
    messages,
  );
});

test("the routes for operators keep their answers to good and bad requests", async () => {
  const requests = routes.map(([request]) => request);
  const seen = await observeRoutes(requests, answers, status);
  assert.deepEqual(
    requests.map((request, at) => [request, seen[at]]),
    routes,
  );
});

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

test("the OpenAPI document keeps its operations, schemas, fields and statuses", () => {
  assert.deepEqual(lostOf(openApi, observeOpenApi(OPENAPI)), []);
});

for (const release of releasesSince("0.4.0")) {
  test(`the flags, variables, routes, messages, codes, metrics and chart values of ${release} remain`, async () => {
    const path = new URL(`../fixtures/release-${release}/names.json`, import.meta.url);
    const released = JSON.parse(readFileSync(path, "utf8")) as Names;
    assert.deepEqual(lostOf(released, await observeNames()), []);
  });
}
