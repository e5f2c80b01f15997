import { mkdirSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";

/**
 * Runs one line by the rules of cmd.exe that npm scripts and small batch files need: only double
 * quotes group words, `&&`, a leading `@`, and `%*` and `%~dp0` in batch files. Commands are
 * searched in the current folder first and then on the PATH. There are no built-in commands.
 */
const CMD = `#!/usr/bin/env node
const { spawnSync } = require("node:child_process");
const { readFileSync, statSync } = require("node:fs");
const { delimiter, dirname, join } = require("node:path");

function find(name) {
  const folders = [process.cwd(), ...process.env.PATH.split(delimiter)];
  const files = folders.flatMap((folder) => [join(folder, name + ".cmd"), join(folder, name)]);
  return files.find((file) => statSync(file, { throwIfNoEntry: false })?.isFile());
}

function runCommand(text) {
  const [, name, rest] = /^\\s*@?(\\S+)\\s*(.*?)\\s*$/.exec(text);
  const file = find(name);
  if (file === undefined) {
    console.error("'" + name + "' is not recognized as an internal or external command");
    return 1;
  }
  if (file.endsWith(".cmd")) {
    const batch = readFileSync(file, "utf8").trim();
    return runLine(batch.replaceAll("%*", rest).replaceAll("%~dp0", dirname(file) + "/"));
  }
  const words = rest.match(/(?:"[^"]*"|[^\\s"])+/g) ?? [];
  const args = words.map((word) => word.replaceAll('"', ""));
  return spawnSync(file, args, { stdio: "inherit" }).status;
}

function runLine(line) {
  // Splits at each && that an even number of quotes follows.
  for (const command of line.split(/&&(?=(?:[^"]*"[^"]*")*[^"]*$)/)) {
    const code = runCommand(command);
    if (code !== 0) return code;
  }
  return 0;
}

process.exitCode = runLine(process.argv.at(-1).replace(/^"(.*)"$/, "$1"));
`;

/** Makes scripts/setup.mjs see Windows. npm and the tests keep the platform of this machine. */
const PLATFORM = `
if (process.argv[1]?.endsWith("setup.mjs")) {
  Object.defineProperty(process, "platform", { value: "win32" });
}
`;

/**
 * Writes a replacement for cmd.exe into a folder. Returns the variables that make npm and Node use
 * it.
 */
export function standInForCmd(folder: string): Record<string, string> {
  const programs = join(folder, "windows");
  mkdirSync(programs, { recursive: true });
  writeFileSync(join(programs, "cmd"), CMD, { mode: 0o755 });
  // A file without a suffix has the module type of the nearest package.json.
  writeFileSync(join(programs, "package.json"), '{"type": "commonjs"}');
  const platform = join(programs, "platform.mjs");
  writeFileSync(platform, PLATFORM);
  return {
    PATH: [programs, process.env["PATH"]].join(delimiter),
    NODE_OPTIONS: `--import=${platform}`,
    comspec: "cmd",
    npm_config_script_shell: "cmd",
  };
}
