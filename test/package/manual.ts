import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

import { API_FOLDER } from "../../scripts/api-reference/contents.ts";
import { findBrokenLinks } from "../repository/links.ts";

/** Checks that an installed package has the shortened manual, and that its links, anchors and images resolve. */
export function checkManual(installed: string): void {
  const files = readdirSync(installed, { recursive: true, encoding: "utf8" });
  const broken = files
    .filter((name) => name.endsWith(".md"))
    .flatMap((name) => findBrokenLinks(join(installed, name)).map((link) => `${name}: ${link}`));
  assert.deepEqual(broken, []);
  assert.deepEqual(
    files.filter((name) => name.endsWith(".png")),
    [],
  );
  assert.deepEqual(readdirSync(join(installed, API_FOLDER)), ["README.md"]);
  const read = (name: string): string => readFileSync(join(installed, name), "utf8");
  assert.match(read(`${API_FOLDER}/README.md`), /has only this index/);
  assert.match(read("docs/embedding.md"), /\[API reference\]\(reference\/api\/README\.md\)/);
}
