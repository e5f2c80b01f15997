/** Runs the marked blocks of a document in a folder, against the server of a test. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";

import { cleanEnvironment, type Program, runProgram } from "../support/program.ts";
import { differs, findFiles, findSnippets, type Snippet } from "./snippets.ts";

interface Place {
  readonly cwd: string;
  readonly env: Record<string, string>;
}

/** Saves the programs of a page. Files in folders are recipes for test runners, which have their own test. */
export function saveExamples(markdown: string, folder: string, server: Program): void {
  const files = findFiles(markdown);
  for (const snippet of findSnippets(markdown)) {
    if (snippet.language === "ts") files.set(fileOf(snippet), snippet.text);
  }
  for (const [name, text] of files) {
    if (!name.includes("/")) writeFileSync(join(folder, name), addressed(text, server));
  }
}

/** Runs each block as a subtest, in their order, and compares its output with that on the page. */
export async function runExamples(
  t: TestContext,
  markdown: string,
  folder: string,
  server: Program,
): Promise<void> {
  const snippets = findSnippets(markdown);
  assert.ok(snippets.length > 0, "the page has blocks to run");
  const place = { cwd: folder, env: { PROGLOG_ADDRESS: server.grpc, npm_config_offline: "true" } };
  for (const snippet of snippets) {
    await t.test(`line ${snippet.line}`, async () => {
      const [command, args] = commandOf(snippet, server);
      const output = snippet.isInterrupted
        ? await interrupt(command, args, place, snippet.printed?.length ?? 1)
        : runProgram(command, args, place);
      assert.equal(differs(snippet, output), undefined);
    });
  }
}

function fileOf(snippet: Snippet): string {
  return `line-${snippet.line}.ts`;
}

function commandOf(snippet: Snippet, server: Program): [command: string, args: string[]] {
  if (snippet.language === "ts") return [process.execPath, ["--import", "tsx", fileOf(snippet)]];
  assert.equal(snippet.language, "sh");
  // The signal must reach the program, not its shell.
  const exec = snippet.isInterrupted ? "exec " : "";
  return ["sh", ["-euc", exec + addressed(snippet.text, server)]];
}

/** Sends SIGINT after some lines of output. The program must end with exit code 0 and an empty standard error. */
async function interrupt(
  command: string,
  args: readonly string[],
  { cwd, env }: Place,
  lines: number,
): Promise<string> {
  const child = spawn(command, args, {
    cwd,
    env: cleanEnvironment(env),
    timeout: 60_000,
    killSignal: "SIGKILL",
  });
  let stdout = "";
  let stderr = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => (stderr += text));
  child.stdout.setEncoding("utf8").on("data", (text: string) => {
    stdout += text;
    if (!child.killed && stdout.split("\n").length > lines) child.kill("SIGINT");
  });
  const how = await once(child, "close");
  assert.deepEqual({ how, stderr }, { how: [0, null], stderr: "" });
  return stdout;
}

/** Replaces the default addresses in an example by those of the test's server. */
function addressed(text: string, server: Program): string {
  const [, kafka = "no Kafka"] = /Kafka clients connect to (\S+:\d+)/.exec(server.stderr()) ?? [];
  return text
    .replaceAll(/(localhost|127\.0\.0\.1):8080/g, server.http ?? "no HTTP")
    .replaceAll(/(localhost|127\.0\.0\.1):8400/g, server.grpc)
    .replaceAll(/(localhost|127\.0\.0\.1):9092/g, kafka);
}
