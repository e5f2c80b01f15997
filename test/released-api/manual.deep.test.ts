/** The examples in the manual of the last release run with this version, and print what that manual says. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { LAST_RELEASE } from "../fixtures/recorded.ts";
import { runPage } from "../repository/run-page.ts";
import { makeFolder } from "../support/program.ts";
import { needsCurl } from "../support/sessions.ts";
import { unpack } from "./project.ts";

test(`the examples in the manual of ${LAST_RELEASE} still work`, needsCurl, async (t) => {
  const folder = makeFolder(t);
  unpack(LAST_RELEASE, "manual", folder);
  const files = readdirSync(folder, { recursive: true, encoding: "utf8" });
  const pages = files.filter((name) => name.endsWith(".md")).sort();
  assert.ok(pages.includes("README.md") && pages.includes(join("docs", "queues.md")));
  for (const page of pages) {
    await t.test(page, (each) => runPage(each, readFileSync(join(folder, page), "utf8")));
  }
});
