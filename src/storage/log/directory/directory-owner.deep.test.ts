import assert from "node:assert/strict";
import { execFile, spawnSync } from "node:child_process";
import {
  chmod,
  chown,
  lstat,
  mkdir,
  mkdtemp,
  readdir,
  readFile,
  rename,
  rm,
  symlink,
  writeFile,
} from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { needsSymlinks } from "../../../../test/support/capabilities.ts";
import { commandExists, isRoot, skipUnless } from "../../../../test/support/require.ts";
import { openLog } from "../../../clients/embedded/open-log.ts";
import { openDataDirectory } from "./data-directory.ts";
import { hasFixedOwners } from "./directory-owner.ts";

const run = promisify(execFile);
const OPENER = fileURLToPath(new URL("../testing/data-directory-opener.ts", import.meta.url));
const SERVER = 65_532;
const OTHER = 65_531;

async function withDirectory(work: (directory: string) => Promise<void>): Promise<void> {
  const parent = await mkdtemp(join(tmpdir(), "proglog-owner-"));
  try {
    await chmod(parent, 0o755);
    await mkdir(join(parent, "data"));
    await work(join(parent, "data"));
  } finally {
    await rm(parent, { recursive: true });
  }
}

/** Opens the directory in another process, optionally as another user or in a namespace. */
async function openBy(
  [program, ...args]: readonly [string, ...string[]],
  directory: string,
): Promise<string> {
  const opener = [process.execPath, "--import", "tsx", OPENER, directory];
  return (await run(program, [...args, ...opener])).stdout.trim();
}

interface OwnerCase {
  readonly owner: number;
  readonly group?: number;
  readonly mode: number;
  readonly user: number;
  /** The expected output; undefined if the directory opens. */
  readonly says?: RegExp;
}

const BELONGS = (owner: number, user: number): RegExp =>
  new RegExp(
    `^CONFIGURATION .*/data is not safe to use: it belongs to user ${owner}, .* is running as user ${user}\\. .*` +
      `run: chown -R ${user} /.*/data$`,
  );

const CASES: Readonly<Record<string, OwnerCase>> = {
  "its own directory": { owner: SERVER, mode: 0o750, user: SERVER },
  "its own, writable by the group": { owner: SERVER, mode: 0o775, user: SERVER },
  "root's, writable by the group": { owner: 0, group: SERVER, mode: 0o2775, user: SERVER },
  "another user's": { owner: OTHER, mode: 0o777, user: SERVER, says: BELONGS(OTHER, SERVER) },
  "another user's, shared by the group": {
    owner: OTHER,
    group: SERVER,
    mode: 0o2775,
    user: SERVER,
    says: BELONGS(OTHER, SERVER),
  },
  "another user's, opened by root": { owner: OTHER, mode: 0o755, user: 0, says: BELONGS(OTHER, 0) },
  "its own, writable by all": {
    owner: SERVER,
    mode: 0o777,
    user: SERVER,
    says: /^CONFIGURATION .* it is world-writable, .* run: chmod o-w \//,
  },
};

describe(
  "the owner of a data directory",
  skipUnless(isRoot() && commandExists("setpriv"), "root"),
  () => {
    for (const [name, { owner, group = owner, mode, user, says }] of Object.entries(CASES)) {
      test(`${name} ${says === undefined ? "is accepted" : "is refused"}`, () =>
        withDirectory(async (directory) => {
          await chown(directory, owner, group);
          await chmod(directory, mode);
          const ids = ["--reuid", String(user), "--regid", String(user), "--clear-groups"];
          const answer = await openBy(["setpriv", ...ids], directory);
          assert.match(answer, says ?? /^opened$/);
          if (says !== undefined) assert.deepEqual(await readdir(directory), []);
        }));
    }

    test("a directory inside is checked in the same way", () =>
      withDirectory(async (directory) => {
        await (await openDataDirectory(directory)).close();
        for (const name of ["logs", join("logs", "default")]) {
          const inside = join(directory, name);
          for (const change of [
            { uid: 0, mode: 0o777 },
            { uid: OTHER, mode: 0o750 },
          ]) {
            await chown(inside, change.uid, 0);
            await chmod(inside, change.mode);
            await assert.rejects(openDataDirectory(directory), {
              code: "CONFIGURATION",
              message: new RegExp(`${name} is not safe to use`),
            });
          }
          await chown(inside, 0, 0);
          await chmod(inside, 0o750);
        }
        await (await openDataDirectory(directory)).close();
      }));

    test("if the directory is a link, the owner of its target counts", () =>
      withDirectory(async (directory) => {
        const link = join(directory, "..", "link");
        await symlink(directory, link);
        await (await openDataDirectory(link)).close();
        await chown(directory, OTHER, OTHER);
        await assert.rejects(openDataDirectory(link), {
          code: "CONFIGURATION",
          message: /not safe/,
        });
      }));

    test("a command run by root may open any directory, and its files get the directory's owner", () =>
      withDirectory(async (directory) => {
        await (await openDataDirectory(directory)).close();
        await chown(directory, OTHER, OTHER);
        await (await openDataDirectory(directory, { readOnly: true })).close();
        const data = await openDataDirectory(directory, { offline: true });
        await data.replaceSmallFile("small", new Uint8Array(1));
        await data.close();
        const { uid, gid } = await lstat(join(directory, "small"));
        assert.deepEqual([uid, gid], [OTHER, OTHER]);
      }));
  },
);

const BIND = `mount --bind "$0" "$0" && exec "$@"`;
const canMount =
  isRoot() && spawnSync("unshare", ["-m", "sh", "-c", BIND, tmpdir(), "true"]).status === 0;

test(
  "a mount point is accepted with any owner and mode",
  skipUnless(canMount, "mounts in a namespace of their own"),
  () =>
    withDirectory(async (directory) => {
      const spaced = join(directory, "..", "a volume");
      await rename(directory, spaced);
      await chown(spaced, OTHER, OTHER);
      await chmod(spaced, 0o777);
      assert.equal(await openBy(["unshare", "-m", "sh", "-c", BIND, spaced], spaced), "opened");
      assert.match(await openBy(["env"], spaced), /^CONFIGURATION .* chown -R 0 '\/.*\/a volume'$/);
      await mkdir(directory);
    }),
);

test("a file system has fixed owners if a new file gets other owners or permissions than requested", () =>
  withDirectory(async (directory) => {
    const uid = process.geteuid?.() ?? 0;
    assert.equal(await hasFixedOwners(directory, { uid: uid + 1, mode: 0o755 }), false);
    assert.equal(await hasFixedOwners(directory, { uid, mode: 0o777 }), false);
    // As if the directory had the same owner and mode as every file.
    assert.equal(await hasFixedOwners(directory, { uid, mode: 0o755 }), true);
    assert.deepEqual(await readdir(directory), []);
  }));

test(
  "a link anywhere in the log is rejected or ignored, and its target is unchanged",
  needsSymlinks,
  () =>
    withDirectory(async (directory) => {
      const log = await openLog(directory);
      await log.append([{ value: Buffer.from("hello") }]);
      await log.close();
      const files = (await readdir(join(directory, "logs", "default"))).map((name) =>
        join("logs", "default", name),
      );
      assert.ok(files.length >= 5, files.join(" "));
      for (const name of ["meta.json", "logs", join("logs", "default"), ...files]) {
        const path = join(directory, name);
        const elsewhere = join(directory, "..", "elsewhere");
        await rename(path, elsewhere);
        await symlink(elsewhere, path);
        if (name.endsWith(".parts")) {
          // This file is only a cache, so the log does without it.
          await writeFile(elsewhere, "another file");
          await (await openLog(directory)).close();
          assert.equal(await readFile(elsewhere, "utf8"), "another file");
        } else {
          await assert.rejects(openLog(directory), (error: Error & { code?: string }) => {
            assert.equal(error.code, "CONFIGURATION", `${name}: ${error.message}`);
            assert.ok(error.message.startsWith(`${path} is a symbolic link: `), error.message);
            return true;
          });
        }
        await rm(path);
        await rename(elsewhere, path);
      }
      await using again = await openLog(directory);
      assert.equal(again.nextOffset, 1);
    }),
);
