/** Runs Node for Windows under Wine. The workarounds for limits of Wine 8 are here and in `wine-*`. */
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import {
  closeSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join, relative } from "node:path";
import { build } from "esbuild";

import { cleanEnvironment, runProgram } from "../../../support/program.ts";
import { root } from "../../../support/root.ts";
import { installNode } from "./install.ts";

/** Wine shows the root of this machine as the drive `Z:`. */
export function windowsPath(path: string): string {
  return `Z:${path.replaceAll("/", "\\")}`;
}

function windowsUrl(path: string): string {
  return `file:///Z:${encodeURI(path)}`;
}

export interface WindowsProgram {
  readonly child: ChildProcess;
  readonly exitCode: Promise<unknown>;
  /** Standard output and standard error so far. */
  readonly output: () => string;
}

export class Wine implements Disposable {
  readonly #folder = mkdtempSync(join(tmpdir(), "proglog-wine-"));
  readonly #env = {
    WINEPREFIX: join(this.#folder, "prefix"),
    // No downloads of Mono and Gecko, no menu entries in the home directory, and no debugger after a crash.
    WINEDLLOVERRIDES: "mscoree,mshtml,winemenubuilder.exe,winedbg.exe=",
    WINEDEBUG: "-all",
    DISPLAY: "",
    LC_ALL: "C.UTF-8",
  };
  #programs = 0;

  /** Creates the prefix. Node refuses the default version, Windows 7. */
  boot(): void {
    const options = { env: { ...process.env, ...this.#env }, stdio: "ignore" } as const;
    spawnSync("wine", ["winecfg", "-v", "win10"], options);
  }

  /** The path on this machine of a file on the drive `C:`. */
  onDriveC(path: string): string {
    return join(this.#env.WINEPREFIX, "drive_c", path.slice("C:".length).replaceAll("\\", "/"));
  }

  /**
   * The flags with which Node runs this checkout's TypeScript. `tsx` cannot be used, because
   * esbuild for Windows needs a library that Wine 8 lacks. So the files are compiled here.
   */
  async typeScriptFlags(): Promise<string[]> {
    const entryPoints = ["src", "sim", "test"].flatMap((folder) =>
      readdirSync(join(root, folder), { recursive: true, encoding: "utf8" })
        .filter((name) => /(?<!\.d)\.ts$/.test(name) && !name.includes("node_modules"))
        .map((name) => join(root, folder, name)),
    );
    const options = { outdir: root, outbase: root, target: "node20", format: "esm" } as const;
    const { outputFiles } = await build({ entryPoints, ...options, write: false });
    const texts = outputFiles.map(({ path, text }) => [
      relative(root, path).replace(/\.js$/, ".ts"),
      text,
    ]);
    const modules = join(this.#folder, "modules.json");
    writeFileSync(modules, JSON.stringify(Object.fromEntries(texts)));
    const hooks = windowsUrl(join(import.meta.dirname, "wine-loader.mjs"));
    const data = { root: windowsUrl(`${root}/`), modules: windowsUrl(modules) };
    const register = `import { register } from "node:module";
      register(${JSON.stringify(hooks)}, ${JSON.stringify({ data })});`;
    return [`--import=data:text/javascript,${encodeURIComponent(register)}`];
  }

  async node(args: readonly string[], env: Record<string, string> = {}): Promise<WindowsProgram> {
    const program = join(await installNode("windows"), "node.exe");
    // Node cannot open a pipe of Linux. Pipes between programs for Windows work.
    const file = join(this.#folder, `output-${++this.#programs}`);
    const output = openSync(file, "a");
    const preload = windowsUrl(join(import.meta.dirname, "wine-preload.mjs"));
    const child = spawn("wine", [program, ...args], {
      cwd: root,
      env: cleanEnvironment({ ...this.#env, NODE_OPTIONS: `--import=${preload}`, ...env }),
      stdio: ["ignore", output, output],
    });
    closeSync(output);
    const exitCode = once(child, "exit").then(([code, signal]: unknown[]) => code ?? signal);
    return { child, exitCode, output: () => readFileSync(file, "utf8") };
  }

  /** Ends the server of this prefix with its programs, and deletes the prefix. */
  [Symbol.dispose](): void {
    // It fails if the server has ended by itself.
    spawnSync("wineserver", ["--kill"], { env: { ...process.env, ...this.#env } });
    runProgram("wineserver", ["--wait"], { env: this.#env });
    rmSync(this.#folder, { recursive: true });
  }
}
