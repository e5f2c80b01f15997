/**
 * The package as npm installs it outside of a checkout: from a vendored tarball, following the
 * README, and from a git URL.
 */
import assert from "node:assert/strict";
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { pathToFileURL } from "node:url";

import { runExamples, saveExamples } from "../repository/examples.ts";
import { clone, needsClone, useEntries } from "../support/package.ts";
import { freePorts, makeFolder, runProgram, startProgram } from "../support/program.ts";
import { root } from "../support/root.ts";
import { firstSession } from "../support/sessions.ts";
import { checkManual } from "./manual.ts";
import { addKafkaJs } from "./project.ts";
import { useLibraries } from "./use-libraries.ts";

const README = readFileSync(join(root, "README.md"), "utf8");
/** The vendoring steps move here once the package is published. See RELEASING.md. */
const CLIENT_GUIDE = readFileSync(join(root, "docs", "client.md"), "utf8");

/** Git-ignored files in the directories that the package includes. */
const LEFTOVERS = [
  "examples/orders/.env",
  "examples/orders/proglog-data/logs/key",
  "examples/orders/package-lock.json",
  "examples/orders/node_modules/a/index.js",
  "deploy/aws/node_modules/a/index.js",
  "deploy/helm/proglog.tgz",
];

function createProject(folder: string): string {
  const cwd = join(folder, "project");
  mkdirSync(cwd);
  runProgram("npm", ["init", "--yes"], { cwd });
  return cwd;
}

function commitProject(cwd: string): void {
  // GitHub's .gitignore template for Node has both patterns.
  writeFileSync(join(cwd, ".gitignore"), "node_modules/\n*.tgz\n");
  // The developer's own git configuration could sign commits or ignore tarballs.
  const config = join(cwd, "..", "project.gitconfig");
  writeFileSync(config, "[user]\nname = test\nemail = test@example.org\n[core]\nexcludesFile =\n");
  const options = { cwd, env: { GIT_CONFIG_GLOBAL: config } };
  runProgram("git", ["init"], options);
  runProgram("git", ["add", "."], options);
  runProgram("git", ["commit", "--message", "Add proglog"], options);
}

function installedPackages(cwd: string): string[] {
  return readdirSync(join(cwd, "node_modules")).filter((name) => !name.startsWith("."));
}

/** Uses the package installed in `cwd`, and runs the programs of the README with it. */
async function usePackage(t: TestContext, cwd: string): Promise<void> {
  checkManual(join(cwd, "node_modules", "proglog"));
  const env = freePorts(join(makeFolder(t), "data"));
  const server = await startProgram(t, "npx", ["proglog", "dev"], { cwd, env });
  firstSession(server.http ?? "no HTTP");
  assert.equal(useEntries(cwd, server.grpc), "used\n");
  saveExamples(README, cwd, server);
  await runExamples(t, README, cwd, server);
  assert.equal(await server.end("SIGTERM"), 0, server.stderr());
  await useLibraries(t, cwd);
}

test(
  "a clone of a project set up by the README passes npm ci and its programs without the checkout",
  needsClone,
  async (t) => {
    const [, commands] = /^```sh\n([^`]*^npm pack [^`]*)^```/m.exec(README + CLIENT_GUIDE) ?? [];
    assert.ok(commands !== undefined, "the README or the client guide has the vendoring steps");
    const original = makeFolder(t);
    renameSync(clone(original), join(original, "proglog"));
    for (const name of LEFTOVERS) cpSync(join(root, "LICENSE"), join(original, "proglog", name));
    const project = createProject(original);
    runProgram("sh", ["-euc", commands], { cwd: project });
    commitProject(project);

    const elsewhere = makeFolder(t);
    const cwd = join(elsewhere, "clone");
    runProgram("git", ["clone", project, cwd]);
    rmSync(original, { recursive: true });
    // npm would find a missing tarball in its usual cache.
    runProgram("npm", ["ci", "--no-audit", "--cache", join(elsewhere, "cache")], { cwd });
    assert.deepEqual(installedPackages(cwd), ["kafkajs", "proglog"]);
    assert.match(readFileSync(join(cwd, "package.json"), "utf8"), /"file:vendor\//);
    assert.deepEqual(
      LEFTOVERS.filter((name) => existsSync(join(cwd, "node_modules", "proglog", name))),
      [],
    );
    await usePackage(t, cwd);
  },
);

test(
  "npm install of a git URL works, with npx proglog dev, each entry point and the README's programs",
  needsClone,
  async (t) => {
    const folder = makeFolder(t);
    const cwd = createProject(folder);
    writeFileSync(join(cwd, ".npmrc"), "allow-git=root\n");
    const url = `git+${pathToFileURL(clone(folder)).href}`;
    runProgram("npm", ["install", url, "--omit=dev", "--no-audit", "--no-fund"], { cwd });
    assert.deepEqual(installedPackages(cwd), ["proglog"]);
    addKafkaJs(cwd);
    await usePackage(t, cwd);
  },
);
