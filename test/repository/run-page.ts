/** Runs the marked blocks of one page of a manual, with this version's build and a new server. */
import assert from "node:assert/strict";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";

import { freePorts, makeFolder, runProgram, startProgram } from "../support/program.ts";
import { root } from "../support/root.ts";
import { runExamples, saveExamples } from "./examples.ts";
import { findSnippets } from "./snippets.ts";

const TSCONFIG = {
  compilerOptions: {
    target: "ES2023",
    lib: ["ES2023", "ESNext.Disposable"],
    module: "NodeNext",
    types: ["node"],
    noEmit: true,
    strict: true,
    skipLibCheck: true,
  },
};

/** A folder in which `proglog` is installed and `./proglog` and `npx proglog` are the command line. */
function prepare(folder: string): void {
  mkdirSync(join(folder, "node_modules", ".bin"), { recursive: true });
  symlinkSync(
    join(root, "dist", "cli", "main.js"),
    join(folder, "node_modules", ".bin", "proglog"),
  );
  symlinkSync(root, join(folder, "node_modules", "proglog"));
  for (const name of ["tsx", "typescript-native", "@types", "@grpc", "zod", "kafkajs"]) {
    symlinkSync(join(root, "node_modules", name), join(folder, "node_modules", name));
  }
  symlinkSync(join(root, "proglog"), join(folder, "proglog"));
  writeFileSync(join(folder, "package.json"), '{"type": "module"}');
  writeFileSync(join(folder, "tsconfig.json"), JSON.stringify(TSCONFIG));
}

export async function runPage(t: TestContext, page: string): Promise<void> {
  const folder = makeFolder(t);
  prepare(folder);
  const env = { ...freePorts(join(folder, "data")), PROGLOG_KAFKA_GROUP_DELAY: "0" };
  const server = await startProgram(t, join(root, "proglog"), ["agent"], { env });
  saveExamples(page, folder, server);
  if (findSnippets(page).some(({ language }) => language === "ts")) {
    await t.test("the types are correct", () => {
      runProgram(process.execPath, ["node_modules/typescript-native/bin/tsc", "-p", "."], {
        cwd: folder,
      });
    });
  }
  await runExamples(t, page, folder, server);
  assert.equal(await server.end("SIGTERM"), 0, server.stderr());
}
