/** Runs the marked blocks of the documentation. Each document has a new server, and its blocks run in their order. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";

import {
  cleanEnvironment,
  freePorts,
  makeFolder,
  runProgram,
  startProgram,
  type Program,
} from "../support/program.ts";
import { root } from "../support/root.ts";
import { needsCurl } from "../support/sessions.ts";
import { differs, findSnippets, findShellComments, type Snippet } from "./snippets.ts";

const DOCUMENTS = [
  "README.md",
  "docs/client.md",
  "docs/api.md",
  "docs/kafka.md",
  "docs/command-line.md",
];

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

/** A folder in which `proglog` is installed and `./proglog` is the command line. */
function prepare(folder: string): void {
  mkdirSync(join(folder, "node_modules"));
  symlinkSync(root, join(folder, "node_modules", "proglog"));
  for (const name of ["tsx", "typescript", "@types", "@grpc", "zod", "kafkajs"]) {
    symlinkSync(join(root, "node_modules", name), join(folder, "node_modules", name));
  }
  symlinkSync(join(root, "proglog"), join(folder, "proglog"));
  writeFileSync(join(folder, "package.json"), '{"type": "module"}');
  writeFileSync(join(folder, "tsconfig.json"), JSON.stringify(TSCONFIG));
}

function fileOf(snippet: Snippet): string {
  return `line-${snippet.line}.ts`;
}

async function run(snippet: Snippet, folder: string, server: Program): Promise<string> {
  const options = { cwd: folder, env: { PROGLOG_ADDRESS: server.grpc } };
  if (snippet.isInterrupted) return interrupt(snippet, options);
  if (snippet.language === "ts") {
    return runProgram(process.execPath, ["--import", "tsx", fileOf(snippet)], options);
  }
  assert.equal(snippet.language, "sh");
  return runProgram("sh", ["-euc", addressed(snippet.text, server)], options);
}

/** Sends SIGINT after the first output. The program must end with exit code 0 and an empty standard error. */
async function interrupt(
  snippet: Snippet,
  { cwd, env }: { readonly cwd: string; readonly env: Record<string, string> },
): Promise<string> {
  const child = spawn(process.execPath, ["--import", "tsx", fileOf(snippet)], {
    cwd,
    env: cleanEnvironment(env),
    timeout: 60_000,
    killSignal: "SIGKILL",
  });
  let [stdout, stderr] = ["", ""];
  child.stderr.setEncoding("utf8").on("data", (text: string) => (stderr += text));
  child.stdout.setEncoding("utf8").on("data", (text: string) => (stdout += text));
  child.stdout.once("data", () => child.kill("SIGINT"));
  const how = await once(child, "close");
  assert.deepEqual({ how, stderr }, { how: [0, null], stderr: "" });
  return stdout;
}

/** Replaces the default addresses in an example by those of the test's server. */
function addressed(text: string, server: Program): string {
  return text
    .replaceAll(/(localhost|127\.0\.0\.1):8080/g, server.http ?? "no HTTP")
    .replaceAll(/(localhost|127\.0\.0\.1):8400/g, server.grpc);
}

for (const document of DOCUMENTS) {
  const snippets = findSnippets(readFileSync(join(root, document), "utf8"));

  test(`${document}: the examples work`, needsCurl, async (t) => {
    assert.ok(snippets.length > 0, "the page has blocks to run");
    const folder = makeFolder(t);
    prepare(folder);
    const env = freePorts(join(folder, "data"));
    const server = await startProgram(t, join(root, "proglog"), ["agent"], { env });
    for (const snippet of snippets.filter(({ language }) => language === "ts")) {
      writeFileSync(join(folder, fileOf(snippet)), addressed(snippet.text, server));
    }
    await t.test("the types are correct", () => {
      if (!snippets.some(({ language }) => language === "ts")) return;
      runProgram(process.execPath, ["node_modules/typescript/bin/tsc", "-p", "."], { cwd: folder });
    });
    for (const snippet of snippets) {
      await t.test(`line ${snippet.line}`, async () => {
        assert.equal(differs(snippet, await run(snippet, folder, server)), undefined);
      });
    }
    assert.equal(await server.end("SIGTERM"), 0, server.stderr());
  });
}

describe("snippets", () => {
  const block = "a\n\n<!-- test -->\n\n```sh\necho (1) 2\n```\n";
  const other = "\n```sh\necho 2\n```\n";
  const snippet = {
    language: "sh",
    line: 3,
    text: "echo (1) 2",
    printed: ["(1) …"],
    isInterrupted: false,
  };

  test("are found with their expected output", () => {
    const output = "\nOutput:\n\n```text\n(1) …\n```\n";
    assert.deepEqual(findSnippets(block + output + other), [snippet]);
    assert.deepEqual(findSnippets(block + other + output), [{ ...snippet, printed: undefined }]);
    const [program] = findSnippets("<!-- test -->\n\n```ts\nconsole.log(1);\n//=> 1\n```\n");
    assert.deepEqual(program?.printed, ["1"]);
    const [endless] = findSnippets("<!-- test: Ctrl-C -->\n\n```ts\nfor (;;);\n```\n");
    assert.equal(endless?.isInterrupted, true);
  });

  test("a shell block with a comment is found", () => {
    const lines = ["npm start # serves", "#=> 1", "echo a#b", 'echo "$#"'];
    const text = `\`\`\`sh\n${lines.join("\n")}\n\`\`\`\n\n\`\`\`yaml\n# fine\n\`\`\`\n`;
    assert.deepEqual(findShellComments(text), lines.slice(0, 2));
  });

  test("must print exactly the expected output", () => {
    assert.equal(differs(snippet, "(1) 2\n"), undefined);
    for (const output of ["1 2\n", "(1)\n", "(1) 2\nmore\n", ""]) {
      assert.notEqual(differs(snippet, output), undefined);
    }
    assert.equal(differs({ ...snippet, printed: undefined }, "whatever"), undefined);
  });
});
