/** `npm install` prints a warning for each package whose `engines` exclude the running Node. */
import assert from "node:assert/strict";
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";

import { root } from "../support/root.ts";

interface Manifest {
  readonly engines?: { readonly node?: string };
}

/** The library with which npm compares versions. It has no type declarations. */
const { satisfies } = createRequire(import.meta.url)("semver") as {
  satisfies: (version: string, range: string) => boolean;
};

function read(file: string): unknown {
  return JSON.parse(readFileSync(join(root, file), "utf8"));
}

function rejecting(version: string, manifests: Readonly<Record<string, Manifest>>): string[] {
  return Object.entries(manifests)
    .filter(([, { engines }]) => !satisfies(version, engines?.node ?? "*"))
    .map(([name, { engines }]) => `${name} needs Node ${engines?.node}`);
}

test("the tarball, which has no dependencies, installs without an engine warning", () => {
  const proglog = read("package.json") as Manifest;
  for (const version of ["20.19.0", "26.0.0"]) {
    assert.deepEqual(rejecting(version, { proglog }), []);
  }
});

const { packages } = read("package-lock.json") as { packages: Record<string, Manifest> };

test("a clone installs without an engine warning", () => {
  // @platformatic/kafka needs a later patch release than proglog does.
  for (const version of ["20.19.4", "26.0.0"]) {
    assert.deepEqual(rejecting(version, packages), []);
  }
});

// @platformatic/kafka 1.x supports Node 20, and the tests run it there, but two of its dependencies declare Node 22.
// npm takes `engines` from the lock file, so their entries there are edited to match their parent.
test("the lock file overrides the engines of only two packages", () => {
  const overridden = Object.entries(packages).flatMap(([folder, { engines }]) => {
    const file = join(folder, "package.json");
    if (!existsSync(join(root, file))) return [];
    return (read(file) as Manifest).engines?.node === engines?.node ? [] : [folder];
  });
  assert.deepEqual(overridden, [
    "node_modules/@platformatic/dynamic-buffer",
    "node_modules/@platformatic/wasm-utils",
  ]);
});
