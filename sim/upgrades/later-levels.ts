/** Loads the subject as a future release, because a storm needs several feature levels above the base level. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type Changes, type Load, loaderWith } from "../bugs/loader.ts";
import { ROOT } from "../bugs/substitution.ts";
import type * as subject from "./run.ts";

const LEVELS_FILE = join(ROOT, "src/base/feature-levels.ts");
const DECLARATION = "export const FEATURE_LEVEL_MAX =";
/** Each allows one more rise in a storm. */
const LATER_LEVELS = 5;
const NOTHING_PLANTED: Changes = new Map();

const loaders = new WeakMap<Changes, Load>();

export function withLaterLevels(planted: Changes = NOTHING_PLANTED): typeof subject {
  const load = loaders.get(planted) ?? loaderWith(new Map(planted).set(LEVELS_FILE, raised()));
  loaders.set(planted, load);
  return load(join(import.meta.dirname, "run.ts")) as typeof subject;
}

function raised(): string {
  const source = readFileSync(LEVELS_FILE, "utf8");
  assert.ok(source.includes(DECLARATION), `${LEVELS_FILE} lacks "${DECLARATION}"`);
  return source.replace(DECLARATION, `${DECLARATION} ${LATER_LEVELS} +`);
}
