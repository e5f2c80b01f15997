/** Writes the tables of `docs/reference/configuration.md`: `node --import tsx scripts/configuration.ts`. */
import { readFileSync, writeFileSync } from "node:fs";

import { PAGE, withTables } from "../test/repository/configuration-page.ts";

writeFileSync(PAGE, await withTables(readFileSync(PAGE, "utf8")));
