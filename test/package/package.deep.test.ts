/** The packed package, installed into an empty folder without a network. */
import assert from "node:assert/strict";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { installOffline, pack, useEntries } from "../support/package.ts";
import { freePorts, makeFolder, runProgram, startProgram } from "../support/program.ts";
import { root } from "../support/root.ts";
import { firstSession, needsCurl } from "../support/sessions.ts";

test("libraries without a stable interface accept no new minor version", () => {
  const { devDependencies } = JSON.parse(readFileSync(join(root, "package.json"), "utf8")) as {
    devDependencies: Readonly<Record<string, string>>;
  };
  // The pinned OpenTelemetry packages reject later minor versions of @opentelemetry/api.
  const unstable = /^@grpc\/grpc-js$|^@opentelemetry\//;
  for (const [name, range] of Object.entries(devDependencies)) {
    if (unstable.test(name)) assert.match(range, /^~?\d/, name);
  }
});

test("the installed package works: npx proglog dev, and each entry point", needsCurl, async (t) => {
  const folder = makeFolder(t);
  const elsewhere = join(folder, "elsewhere");
  mkdirSync(elsewhere);
  installOffline(elsewhere, pack(folder));

  const env = { ...freePorts(join(folder, "data")), npm_config_offline: "true" };
  assert.match(runProgram("npx", ["proglog", "--version"], { cwd: elsewhere, env }), /^\d+\.\d+/);
  const server = await startProgram(t, "npx", ["proglog", "dev"], { cwd: elsewhere, env });
  firstSession(server.http ?? "no HTTP");
  assert.equal(useEntries(elsewhere, server.grpc), "used\n");
  assert.equal(await server.end("SIGTERM"), 0, server.stderr());
});
