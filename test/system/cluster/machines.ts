import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { chmodSync, chownSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { cleanEnvironment } from "../../support/program.ts";
import { root } from "../../support/root.ts";
import { AgentProcess } from "../support/agent.ts";
import { freePort } from "../support/ports.ts";

const execute = promisify(execFile);
const MAIN = join(root, "dist", "cli", "main.js");
const BLOCK_MS_MAX = 120_000;

/**
 * A code block of a page, with the machines on which it is run. `safe` is the operator's machine.
 */
export interface Block {
  readonly section: string;
  readonly where: string;
  readonly text: string;
}

/** `Ctrl-C` names no machine, but marks a program for `test/repository/snippets.ts`. */
const PIECE = /^## (.+)$|<!-- test: (?!Ctrl-C)(.+?) -->\n\n```sh\n([^]*?)```/gm;

/** The code blocks after `<!-- test: where -->` in a page, with their headings. */
export function findBlocks(markdown: string): Block[] {
  let section = "";
  const blocks: Block[] = [];
  for (const [, heading, where, text] of markdown.matchAll(PIECE)) {
    if (heading !== undefined) section = heading;
    else blocks.push({ section, where: where ?? "", text: text ?? "" });
  }
  return blocks;
}

/**
 * The servers' user if root runs the test: an unused id, like that of `proglog` in the systemd
 * unit.
 */
const SERVICE = process.getuid?.() === 0 ? { id: 12_345 } : undefined;

interface Machine {
  readonly name: string;
  /** Replaces `/etc/proglog` and `/var/lib/proglog`. */
  readonly etc: string;
  readonly dataDir: string;
  readonly port: number;
  readonly bindAddr: string;
  server: AgentProcess | undefined;
}

/**
 * Folders that represent machines with the systemd unit. The commands of a page run there, with
 * these folders instead of the system's, and with local ports instead of the hosts.
 */
export class Machines implements AsyncDisposable {
  readonly home: string;
  readonly #bin: string;
  readonly #machines = new Map<string, Machine>();
  /** Prepended to all commands of the operator. */
  #always = "";

  static async make(folder: string, names: readonly string[]): Promise<Machines> {
    const machines = new Machines(folder);
    chmodSync(folder, 0o711);
    for (const name of names) {
      const etc = join(folder, name, "etc");
      const dataDir = join(folder, name, "data");
      for (const path of [join(etc, "tls"), join(etc, "new"), dataDir]) {
        mkdirSync(path, { recursive: true });
      }
      if (SERVICE !== undefined) {
        // The modes of `proglog.tmpfiles` and `StateDirectory`.
        for (const path of [etc, join(etc, "tls")]) {
          chownSync(path, 0, SERVICE.id);
          chmodSync(path, 0o750);
        }
        chownSync(dataDir, SERVICE.id, SERVICE.id);
      }
      const port = await freePort();
      const bindAddr = `127.0.0.1:${await freePort()}`;
      machines.#machines.set(name, { name, etc, dataDir, port, bindAddr, server: undefined });
    }
    return machines;
  }

  private constructor(folder: string) {
    this.home = join(folder, "home");
    this.#bin = join(folder, "bin");
    for (const path of [this.home, this.#bin]) mkdirSync(path);
    const program = join(this.#bin, "proglog");
    writeFileSync(program, `#!/bin/sh\nexec "${process.execPath}" "${MAIN}" "$@"\n`);
    chmodSync(program, 0o755);
  }

  etc(name: string): string {
    return this.#machine(name).etc;
  }

  address(name: string): string {
    return `127.0.0.1:${this.#machine(name).port}`;
  }

  server(name: string): AgentProcess {
    return this.#machine(name).server ?? assert.fail(`the server of ${name} runs`);
  }

  /** Runs a block on the machines that the page names. */
  async do({ where, text }: Block): Promise<void> {
    if (where === "always") this.#always += text;
    else if (where === "safe") await this.operate(text);
    else for (const name of where.split(" ")) await this.on(name, text);
  }

  /** Runs commands on the operator's machine, and returns their output. */
  async operate(text: string): Promise<string> {
    return await this.#shell(this.#translated(`${this.#always}${text}`));
  }

  /** Runs commands on a machine. Commands for systemd are simulated. */
  async on(name: string, text: string): Promise<void> {
    const { etc, dataDir } = this.#machine(name);
    const pieces = text
      .replaceAll("$NAME", name)
      .replaceAll("/etc/proglog", etc)
      .replaceAll("/var/lib/proglog", dataDir)
      .replaceAll("-g proglog", SERVICE === undefined ? "" : `-g ${SERVICE.id}`)
      .split(/^systemctl (start|stop|restart) proglog$/m);
    for (const [at, piece] of pieces.entries()) {
      if (at % 2 === 0) await this.#shell(this.#translated(piece));
      else await this.#systemctl(name, piece);
    }
  }

  /** Removes a machine with all its data. */
  async lose(name: string): Promise<void> {
    const machine = this.#machine(name);
    await machine.server?.[Symbol.asyncDispose]();
    machine.server = undefined;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#machines.keys()].map((name) => this.lose(name)));
  }

  async #systemctl(name: string, verb: string): Promise<void> {
    const machine = this.#machine(name);
    if (verb !== "start" && machine.server !== undefined) {
      machine.server.signal("SIGTERM");
      assert.equal(await machine.server.ended, 0, machine.server.stderr);
      machine.server = undefined;
    }
    if (verb === "stop") return;
    const { etc, dataDir, port, bindAddr } = machine;
    const flags = ["--config-file", join(etc, "proglog.yaml")];
    const env = environmentFile(join(etc, "proglog.env"));
    const under =
      SERVICE === undefined
        ? []
        : ["setpriv", `--reuid=${SERVICE.id}`, `--regid=${SERVICE.id}`, "--clear-groups"];
    machine.server = new AgentProcess({ dataDir, port, bindAddr, flags, env, under });
  }

  #translated(text: string): string {
    return text
      .replaceAll(/\b([a-e])\.example:8400/g, (_, name: string) => this.address(name))
      .replaceAll(/\b([a-e])\.example:8401/g, (_, name: string) => this.#machine(name).bindAddr)
      .replaceAll(/(?:\$NAME|\b[a-e])\.example/g, "127.0.0.1");
  }

  async #shell(text: string): Promise<string> {
    if (text.trim() === "") return "";
    const path = `${this.#bin}:${process.env["PATH"] ?? ""}`;
    const env = cleanEnvironment({ HOME: this.home, PATH: path });
    const options = { env, cwd: this.home, timeout: BLOCK_MS_MAX, maxBuffer: 1 << 26 };
    return (await execute("sh", ["-euc", text], options)).stdout;
  }

  #machine(name: string): Machine {
    return this.#machines.get(name) ?? assert.fail(`there is a machine ${name}`);
  }
}

/** Parses a systemd environment file, with one variable per line. */
function environmentFile(path: string): Record<string, string> {
  const lines = readFileSync(path, "utf8").split("\n").filter(Boolean);
  return Object.fromEntries(
    lines.map((line) => [line.slice(0, line.indexOf("=")), line.slice(line.indexOf("=") + 1)]),
  );
}
