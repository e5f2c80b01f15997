import assert from "node:assert/strict";
import fs, {
  chmodSync,
  chownSync,
  mkdirSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import * as path from "node:path";
import { describe, test } from "node:test";
import type { TestContext } from "node:test";
import { needsFileModes, needsSymlinks } from "../../../test/support/capabilities.ts";
import { failCalls } from "../../../test/support/file-errors.ts";
import { hearing } from "../../../test/support/heard.ts";
import { makeFolder } from "../../../test/support/program.ts";
import { exceptOnWindows, isRoot, skipUnless } from "../../../test/support/require.ts";
import { loadConfig } from "./config.ts";
import { defaultDataDir, warnOfLegacyDataDir } from "./default-data-dir.ts";

interface Directories {
  /** Under the home directory. */
  readonly durable: string;
  /** Among the temporary files, where version 0.1.0 kept its data. */
  readonly former: string;
  /** The default with these directories, and the logged warnings. */
  readonly choose: (home?: string) => { readonly chosen: string; readonly events: string[] };
}

function directoriesFor(t: TestContext): Directories {
  const folder = makeFolder(t);
  const home = path.join(folder, "home");
  const temporary = path.join(folder, "tmp");
  mkdirSync(home);
  mkdirSync(temporary);
  const choose: Directories["choose"] = (chosenHome = home) => {
    const before = { HOME: process.env["HOME"], TMPDIR: process.env["TMPDIR"] };
    Object.assign(process.env, { HOME: chosenHome, TMPDIR: temporary });
    try {
      const heard = hearing();
      const chosen = defaultDataDir();
      warnOfLegacyDataDir(chosen, heard.observer);
      return { chosen, events: heard.events.map(({ event }) => event) };
    } finally {
      for (const [name, value] of Object.entries(before)) {
        if (value === undefined) Reflect.deleteProperty(process.env, name);
        else process.env[name] = value;
      }
    }
  };
  return {
    durable: path.join(home, ".proglog", "data"),
    former: path.join(temporary, "proglog"),
    choose,
  };
}

function makeData(directory: string): void {
  mkdirSync(directory, { recursive: true, mode: 0o750 });
  writeFileSync(path.join(directory, "meta.json"), "{}");
}

function makeUnreadable(directory: string, code: string): Disposable {
  const failing = (["existsSync", "lstatSync", "accessSync"] as const).map((name) =>
    failCalls(fs, name, directory, code),
  );
  return { [Symbol.dispose]: () => failing.forEach((each) => each[Symbol.dispose]()) };
}

test("a read error does not redirect a path with quotes to another directory", async () => {
  const dataDir = "'quoted-data'";
  using _failing = makeUnreadable(dataDir, "EIO");
  await assert.rejects(loadConfig({ env: { PROGLOG_DATA_DIR: dataDir } }), /quoted-data.*EIO/);
});

describe(
  "the default data directory",
  { ...needsFileModes, ...needsSymlinks, ...exceptOnWindows("HOME and TMPDIR") },
  () => {
    test("is in the home directory", (t) => {
      const { durable, former, choose } = directoriesFor(t);
      assert.deepEqual(choose(), { chosen: durable, events: [] });
      mkdirSync(former);
      assert.deepEqual(choose(), { chosen: durable, events: [] }, "an empty directory is no data");
    });

    test("does not exist while only the former one has data", (t) => {
      const { durable, former, choose } = directoriesFor(t);
      makeData(former);
      const refused = { code: "CONFIGURATION", message: /a reboot may empty .* --data-dir/ };
      assert.throws(() => choose(), refused);
      assert.throws(() => choose("/nonexistent/home"), refused);
      mkdirSync(path.dirname(durable));
      renameSync(former, durable);
      assert.deepEqual(choose(), { chosen: durable, events: [] });
    });

    test("is in the home directory if both have data, with a warning that names the other one", (t) => {
      const { durable, former, choose } = directoriesFor(t);
      makeData(former);
      makeData(durable);
      const expected = { chosen: durable, events: ["data.other-ignored"] };
      assert.deepEqual(choose(), expected);
    });

    for (const unreadable of ["durable", "former"] as const) {
      test(`is not the other one after a read error in the ${unreadable} one`, (t) => {
        const directories = directoriesFor(t);
        makeData(directories.former);
        makeData(directories[unreadable]);
        using _failing = makeUnreadable(directories[unreadable], "EIO");
        assert.throws(() => directories.choose(), { code: "STORAGE_FAILED", message: /EIO/ });
      });
    }

    test("names the former one if access is denied to the whole home directory, but not just to the data", (t) => {
      const { durable, former, choose } = directoriesFor(t);
      makeData(former);
      makeData(durable);
      {
        using _failing = makeUnreadable(durable, "EACCES");
        assert.throws(() => choose(), { code: "CONFIGURATION", message: /cannot write to/ });
      }
      using _failing = makeUnreadable(path.join(durable, "..", ".."), "EACCES");
      assert.throws(() => choose(), { code: "CONFIGURATION", message: /a reboot may empty/ });
    });

    const others: readonly (readonly [string, (former: string) => void])[] = [
      ["all may write to", (former) => chmodSync(former, 0o757)],
      ["the group may write to", (former) => chmodSync(former, 0o770)],
      [
        "is a link",
        (former) => {
          renameSync(former, `${former}-elsewhere`);
          symlinkSync(`${former}-elsewhere`, former);
        },
      ],
    ];
    for (const [what, change] of others) {
      test(`is not the former one if that ${what}`, (t) => {
        const { durable, former, choose } = directoriesFor(t);
        makeData(former);
        change(former);
        const expected = { chosen: durable, events: ["data.other-ignored"] };
        assert.deepEqual(choose(), expected);
      });
    }

    test(
      "is not the former one if that belongs to another user",
      skipUnless(isRoot(), "root"),
      (t) => {
        const { durable, former, choose } = directoriesFor(t);
        makeData(former);
        chownSync(former, 65_534, 65_534);
        const expected = { chosen: durable, events: ["data.other-ignored"] };
        assert.deepEqual(choose(), expected);
      },
    );

    test("does not exist without a writable home directory, and --data-dir is required", (t) => {
      const { choose } = directoriesFor(t);
      const refused = { code: "CONFIGURATION", message: /--data-dir or PROGLOG_DATA_DIR/ };
      for (const home of ["", "relative", "/dev/null"]) {
        assert.throws(() => choose(home), refused, home);
      }
    });
  },
);
