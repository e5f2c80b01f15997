import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { commandExists, skipUnless } from "../../test/support/require.ts";
import { runCli } from "../../test/support/server.ts";

async function scriptFor(shell: string): Promise<string> {
  const { code, stdout, stderr } = await runCli(["completion", shell]);
  assert.deepEqual({ code, stderr }, { code: 0, stderr: "" });
  return stdout;
}

test("the completion scripts contain all commands and their options", async () => {
  const help = await runCli(["--help"]);
  const commands = [...help.stdout.matchAll(/^ {2}([a-z]+) .*/gm)].map(([, name = ""]) => name);
  assert.ok(commands.length > 10);
  for (const shell of ["bash", "zsh", "fish"]) {
    const script = await scriptFor(shell);
    for (const name of commands.filter((one) => one !== "help")) {
      assert.match(script, new RegExp(`proglog ${name}['"]`), `${shell}: ${name}`);
    }
    for (const option of ["transfer-leader", "until-end", "tls-ca-file", "gossip-key"]) {
      assert.ok(script.includes(option), `${shell}: ${option}`);
    }
  }
  assert.equal((await runCli(["completion", "tcsh"])).code, 2);
});

const needsBash = skipUnless(commandExists("bash"), "the program bash");

test("bash completes commands, options and their values", needsBash, async () => {
  const lines: [string, string][] = [
    ["proglog cons", "consume"],
    ["proglog cluster tr", "transfer-leader"],
    ["proglog cluster status --add", "--address"],
    ["proglog consume --format ", "value json base64 columns"],
    ["proglog consume orders -p ", "all"],
    ["proglog topic des", "describe"],
    ["proglog log export --all", "--all-topics"],
    ["proglog agent --fsync ", "always relaxed"],
    ["proglog consume --limit ", ""],
    ["proglog completion z", "zsh"],
  ];
  const tries = lines.map(([line]) => {
    const words = line.split(" ").map((word) => `"${word}"`);
    const typed = `COMP_WORDS=(${words.join(" ")}); COMP_CWORD=${words.length - 1}`;
    return `${typed}; _proglog; echo "\${COMPREPLY[*]}"`;
  });
  const script = [await scriptFor("bash"), ...tries].join("\n");
  const printed = execFileSync("bash", ["--norc"], { input: script, encoding: "utf8" });
  assert.deepEqual(
    printed.trimEnd().split("\n"),
    lines.map(([, completed]) => completed),
  );
});
