/** `npm run audit` with the real npm and a mock registry. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test, type TestContext } from "node:test";
import { promisify } from "node:util";

import { makeFolder } from "../support/program.ts";
import { root } from "../support/root.ts";
import { MockRegistry } from "./mock-registry.ts";

async function audit(t: TestContext, env: object, ...files: string[]): Promise<void> {
  const { PATH, npm_execpath } = process.env;
  await promisify(execFile)(process.execPath, ["--import", "tsx", "scripts/audit.ts", ...files], {
    cwd: root,
    env: { PATH, npm_execpath, HOME: makeFolder(t), ...env },
  });
}

function writeSbom(t: TestContext, components: readonly object[]): string {
  const file = join(makeFolder(t), "sbom.json");
  writeFileSync(file, JSON.stringify({ components }));
  return file;
}

describe("npm run audit", () => {
  test("submits exactly the bundled packages and the canary", async (t) => {
    const registry = await MockRegistry.start(t);
    await audit(t, registry.env);
    const sbom = readFileSync(join(root, "dist/bundle/sbom.cdx.json"), "utf8");
    const { components } = JSON.parse(sbom) as { components: { name: string; version: string }[] };
    const bundled = components.map(({ name, version }) => `${name}@${version}`);
    const submitted = Object.entries(registry.audits[0] ?? {}).flatMap(([name, versions]) =>
      versions.map((version) => `${name}@${version}`),
    );
    assert.deepEqual(submitted.sort(), [...bundled, "minimist@0.0.8"].sort());
  });

  test("fails on an indirect dependency of the image's AWS packages", async (t) => {
    const registry = await MockRegistry.start(t);
    registry.vulnerable.set("@smithy/core", "*");
    await assert.rejects(audit(t, registry.env), { code: 1, stderr: /^update @smithy\/core \d/m });
  });

  test("fails on a low severity, and names only the affected versions", async (t) => {
    const registry = await MockRegistry.start(t);
    registry.vulnerable.set("@example/twice", "<2.0.0");
    const sbom = writeSbom(t, [
      { name: "@example/twice", version: "1.0.0" },
      { name: "@example/twice", version: "2.0.0" },
      { name: "minimist", version: "0.0.8" },
    ]);
    const stderr = /^update @example\/twice 1.0.0: A flaw \(low.*\nupdate minimist 0.0.8.*\n$/;
    await assert.rejects(audit(t, registry.env, sbom), { code: 1, stderr });
  });

  test("fails if npm is offline, or the registry has no advisories or fails", async (t) => {
    const registry = await MockRegistry.start(t);
    const missed = /missed a known vulnerability/;
    await assert.rejects(audit(t, { ...registry.env, npm_config_offline: "true" }), missed);
    registry.vulnerable.clear();
    await assert.rejects(audit(t, registry.env), missed);
    registry.auditStatus = 405;
    await assert.rejects(audit(t, registry.env), /cannot audit .* failed\n/);
  });

  test("fails if an SBOM is missing, empty or lacks a version", async (t) => {
    const registry = await MockRegistry.start(t);
    const files = ["missing.json", writeSbom(t, []), writeSbom(t, [{ name: "a" }])];
    const stderr = /ENOENT.*\n(.*does not list packages with versions\n){2}$/;
    await assert.rejects(audit(t, registry.env, ...files), { code: 1, stderr });
  });
});
