/** `npm run release` from the first dry run to a project that uses the package under its scope. */
import assert from "node:assert/strict";
import * as fs from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { manifest } from "../../scripts/layout.mjs";
import { helm, needsHelm } from "../deploy/support/helm.ts";
import { needsClone } from "../support/package.ts";
import { runProgram } from "../support/program.ts";
import { skipUnless } from "../support/require.ts";
import { root } from "../support/root.ts";
import { checkManual } from "./manual.ts";
import { DIGEST, makeSite, type Site } from "./release-site.ts";
import { SCOPED_PROGRAM } from "./scoped-program.ts";

const VERSION = "10.0.0";
const IMAGE = "registry.invalid/example/proglog";
const OLD_SECTION = "## [9.0.0] - 2026-01-01\n\n- Old.\n";
const CHANGELOG = `# Changelog\n\n## [Unreleased]\n\n## [${VERSION}] - 2026-01-02\n\n- New.\n\n### Upgrade steps\n\n- None.\n\n${OLD_SECTION}`;

const needsTrustedPublishing = skipUnless(
  runProgram("npm", ["--version"]).localeCompare("11.5.1", "en", { numeric: true }) >= 0,
  "npm 11.5.1 or newer",
);

function edit({ checkout }: Site, name: string, change: (text: string) => string): void {
  fs.writeFileSync(join(checkout, name), change(fs.readFileSync(join(checkout, name), "utf8")));
}

function setTargets(site: Site, npmScope: string, imageRegistry: string): void {
  edit(site, "package.json", (text) =>
    JSON.stringify({ ...(JSON.parse(text) as object), release: { npmScope, imageRegistry } }),
  );
}

async function setVersion(site: Site): Promise<void> {
  const found = await site.run("git", ["grep", "--untracked", "-lF", manifest.version]);
  for (const name of found.trim().split("\n")) {
    edit(site, name, (text) =>
      name === "package-lock.json"
        ? text.replaceAll(/("name": "proglog",\s+"version": ")[^"]+/g, `$1${VERSION}`)
        : text.replaceAll(manifest.version, VERSION),
    );
  }
}

test("npm run release", { ...needsHelm, ...needsClone, ...needsTrustedPublishing }, async (t) => {
  const site = await makeSite(t);
  const { home, checkout, registry, calls, run } = site;
  const { published } = registry;
  const release = (...args: string[]) => run("npm", ["run", "--silent", "release", ...args]);
  const tagsOf = (repository: string) => run("git", ["tag"], join(home, repository));
  await setVersion(site);
  // The last setup step in RELEASING.md.
  for (const name of ["README.md", "deploy/systemd/README.md"]) {
    edit(site, name, (text) => text.replaceAll(/[\w./-]*proglog-\S+\.tgz/g, "@example/proglog"));
  }

  await t.test("names each fault of the version, the changelog and the settings", async () => {
    edit(site, "CHANGELOG.md", () => CHANGELOG.replace("[Unreleased]\n", "$&\n- Forgotten.\n"));
    edit(site, "deploy/Dockerfile", (text) => text.replace(VERSION, "9.0.0"));
    setTargets(site, "example", "https://registry.invalid");
    await assert.rejects(
      release("--", "--dry-run"),
      /Dockerfile names 9.0.0.*\n- CHANGELOG.md does not.*\n- release.npmScope.*\n- release.imageR.*\n$/,
    );
    edit(site, "deploy/Dockerfile", (text) => text.replace("9.0.0", VERSION));
  });

  await t.test("refuses a lower version, no scope, changes, and a commit without tag", async () => {
    edit(site, "CHANGELOG.md", () => CHANGELOG.replace("9.0.0", "10.1.0"));
    setTargets(site, "", "");
    await assert.rejects(
      release("--", "--upload"),
      /already has 10.1.0.*\n.*npmScope.*\n.*imageRegistry.*\n.*has changes.*\n.*not have the tag/,
    );
    await assert.rejects(release("--", "--dryrun"), /usage/);
    // npm 12 rejects the flag itself.
    await assert.rejects(release("--dryrun"), { code: 1 });
    await assert.rejects(release(), /usage/);
  });

  edit(site, "CHANGELOG.md", () => CHANGELOG);
  setTargets(site, "@example", "registry.invalid/example");
  await run("git", ["add", "--all"]);
  await run("git", ["commit", "--quiet", "--message", "Prepare a release"]);
  const leftover = join("examples", "orders", "proglog-data");
  fs.cpSync(join(root, "LICENSE"), join(checkout, leftover, "key"));

  await t.test("a dry run builds and publishes nothing, also if npm takes the flag", async () => {
    await release("--dry-run");
    assert.deepEqual([await tagsOf("checkout"), calls(), published], ["", [], []]);
    const sbom = fs.readFileSync(join(checkout, "release", `proglog-${VERSION}.cdx.json`), "utf8");
    assert.ok(sbom.includes(`"purl": "pkg:npm/%40example/proglog@${VERSION}"`));
    const chart = join(checkout, "release", "charts", `proglog-${VERSION}.tgz`);
    const values = "--set replicas=1 --set tls.issuer.name=a --set gossip.existingSecret=a";
    const { stdout, stderr } = await helm(["template", chart, ...values.split(" ")]);
    assert.ok(stdout.includes(`${IMAGE}:${VERSION}`), stderr);
  });

  await t.test("a vulnerable bundled package blocks the tag", async () => {
    registry.vulnerable.set("commander", "*");
    await assert.rejects(release("--", "--push"), /cannot release.*\n- update commander/);
    registry.vulnerable.delete("commander");
    assert.deepEqual([await tagsOf("checkout"), await tagsOf("origin")], ["", ""]);
  });

  await t.test("--push pushes the tag, and can be rerun", async () => {
    await release("--", "--push");
    await run("git", ["tag", "--delete", `v${VERSION}`], join(home, "origin"));
    await release("--", "--push");
    assert.deepEqual([await tagsOf("origin"), calls(), published], [`v${VERSION}\n`, [], []]);
  });

  await t.test("an audit that cannot run blocks the upload", async () => {
    registry.auditStatus = 405;
    await assert.rejects(release("--", "--upload"), /cannot release.*\n- cannot audit/);
    registry.auditStatus = 200;
    assert.deepEqual([calls(), published], [[], []]);
  });

  await t.test("--upload needs no npm token, and can be rerun after failing halfway", async () => {
    await assert.rejects(release("--", "--upload"), /publish .* failed/);
    assert.deepEqual([calls().length, published], [3, []]);
    registry.hasTrustedPublisher = true;
    await release("--", "--upload");
    assert.match(await release("--", "--upload"), /already published from this commit/);
    const [image = "", ...others] = calls().slice(3);
    assert.match(image, RegExp(`^docker buildx .*--provenance.* --tag ${IMAGE}:${VERSION} --push`));
    assert.deepEqual(others, [
      `cosign sign --yes ${IMAGE}@${DIGEST}`,
      `helm push ${checkout}/release/charts/proglog-${VERSION}.tgz oci://registry.invalid/example/charts`,
    ]);
    assert.deepEqual(
      published.map(({ access, versions }) => [access, versions[VERSION]?.repository.url]),
      [["public", "git+https://git.invalid/example/proglog.git"]],
    );
  });

  await t.test("another commit cannot reuse the version", async () => {
    await run("git", ["commit", "--allow-empty", "--message", "Continue"]);
    await assert.rejects(release("--", "--push"), /the tag v10.0.0 exists on another commit/);
    await run("git", ["tag", "--force", `v${VERSION}`]);
    await assert.rejects(release("--", "--upload"), /was published from another commit/);
  });

  const project = join(home, "project");
  const installed = join(project, "node_modules", "@example", "proglog");
  const [{ data } = assert.fail()] = Object.values(published[0]?._attachments ?? {});
  fs.mkdirSync(project);
  fs.writeFileSync(join(project, "package.json"), "{}");
  fs.writeFileSync(join(project, "package.tgz"), data, "base64");
  await run("npm", ["install", "--offline", "./package.tgz"], project);

  await t.test("the package has no internals, no leftovers, and no use of the old name", () => {
    for (const name of ["docs/internals", leftover]) {
      assert.ok(!fs.existsSync(join(installed, name)), name);
    }
    const old = /(from|import|require)[ (\\]+["']proglog["'\\]|npx proglog|"proglog": "file/;
    const entry = /[^/\w]proglog\/(agent|browser|log|testing)\b/;
    const found = fs
      .readdirSync(installed, { recursive: true, encoding: "utf8" })
      .filter((name) => fs.statSync(join(installed, name)).isFile())
      .flatMap((name) => {
        const lines = fs.readFileSync(join(installed, name), "utf8").split("\n");
        return lines
          .filter((line) => old.test(line) || entry.test(line))
          .map((line) => `${name}: ${line}`);
      });
    assert.deepEqual(found, []);
  });

  await t.test("its manual is shortened, and has no broken links", () => {
    checkManual(installed);
  });

  await t.test("its imports, threads, console and command work under the scope", async () => {
    fs.writeFileSync(join(project, "use.mjs"), SCOPED_PROGRAM);
    assert.equal(await run(process.execPath, ["use.mjs"], project), "@example/proglog/browser\n");
    for (const name of ["proglog", "@example/proglog"]) {
      assert.equal(await run("npx", ["--offline", name, "--version"], project), `${VERSION}\n`);
    }
  });

  await t.test("its types and an example work under the scope", async () => {
    fs.writeFileSync(join(project, "use.mts"), SCOPED_PROGRAM);
    const tsc = join(root, "node_modules", "typescript-native", "bin", "tsc");
    const flags = "--noEmit --strict --module nodenext --lib es2023 --types node --skipLibCheck";
    const types = ["--typeRoots", join(root, "node_modules", "@types")];
    await run(process.execPath, [tsc, ...flags.split(" "), ...types, "use.mts"], project);

    const example = join(project, "orders");
    fs.cpSync(join(installed, "examples", "orders"), example, { recursive: true });
    assert.match(
      fs.readFileSync(join(example, "package.json"), "utf8"),
      /"@example\/proglog": "10/,
    );
    await run(process.execPath, ["--test", "billing.test.mjs"], example);
  });
});
