import assert from "node:assert/strict";
import fs from "node:fs";
import * as path from "node:path";
import { describe, test } from "node:test";
import { failCalls } from "../../../test/support/file-errors.ts";
import { makeFolder } from "../../../test/support/program.ts";
import { exceptOnWindows } from "../../../test/support/require.ts";
import { defaultDataDir } from "./default-data-dir.ts";

function defaultWithHome(home: string, temporary = "/dev/null"): string {
  const before = { HOME: process.env["HOME"], TMPDIR: process.env["TMPDIR"] };
  Object.assign(process.env, { HOME: home, TMPDIR: temporary });
  try {
    return defaultDataDir();
  } finally {
    for (const [name, value] of Object.entries(before)) {
      if (value === undefined) Reflect.deleteProperty(process.env, name);
      else process.env[name] = value;
    }
  }
}

function storeLog(directory: string): void {
  fs.mkdirSync(directory, { recursive: true });
  fs.writeFileSync(path.join(directory, "meta.json"), "{}");
}

describe("the default data directory", exceptOnWindows("HOME"), () => {
  test("is in the home directory", (t) => {
    const home = makeFolder(t);
    assert.equal(defaultWithHome(home), path.join(home, ".proglog", "data"));
  });

  test("is rejected while it would hide this user's log in the temporary directory", (t) => {
    const home = makeFolder(t);
    const temporary = makeFolder(t);
    const expected = path.join(home, ".proglog", "data");
    storeLog(path.join(temporary, "proglog"));
    const error = { code: "CONFIGURATION", message: /contains a log.*--data-dir/ };
    assert.throws(() => defaultWithHome(home, temporary), error);

    const otherUser = t.mock.method(process as { geteuid(): number }, "geteuid", () => 54_321);
    assert.equal(defaultWithHome(home, temporary), expected);
    otherUser.mock.restore();

    storeLog(expected);
    assert.equal(defaultWithHome(home, temporary), expected);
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
