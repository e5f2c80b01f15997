import { existsSync } from "node:fs";

import { commandExists, skipUnless } from "./require.ts";

/** The options of a test that starts PostgreSQL. Debian keeps its programs out of the PATH. */
export const NEEDS_POSTGRES: { skip?: string } = skipUnless(
  existsSync("/usr/lib/postgresql") || commandExists("initdb"),
  "PostgreSQL",
);
