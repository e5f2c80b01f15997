import assert from "node:assert/strict";
import fs from "node:fs";
import * as path from "node:path";
import { describe, test } from "node:test";
import { failCalls } from "../../../test/support/file-errors.ts";
import { makeFolder } from "../../../test/support/program.ts";
import { exceptOnWindows } from "../../../test/support/require.ts";
import { defaultDataDir } from "./default-data-dir.ts";

function defaultWithHome(home: string): string {
  const before = process.env["HOME"];
  process.env["HOME"] = home;
  try {
    return defaultDataDir();
  } finally {
    if (before === undefined) delete process.env["HOME"];
    else process.env["HOME"] = before;
  }
}

describe("the default data directory", exceptOnWindows("HOME"), () => {
  test("is in the home directory", (t) => {
    const home = makeFolder(t);
    assert.equal(defaultWithHome(home), path.join(home, ".proglog", "data"));
  });

  test("does not exist without a writable home directory, and --data-dir is required", (t) => {
    const denied = makeFolder(t);
    using _failing = failCalls(fs, "accessSync", denied, "EACCES");
    const error = { code: "CONFIGURATION", message: /--data-dir or PROGLOG_DATA_DIR/ };
    for (const home of ["", "relative", "/dev/null", denied]) {
      assert.throws(() => defaultWithHome(home), error, home);
    }
  });
});
