import { spawn, spawnSync } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Readable } from "node:stream";
import { freePort } from "../../../bench/peers/programs.ts";
import { mainOf } from "../../../bench/support/agent-program.ts";

const SAMPLE_MS = 20;
const OUTPUT_CHARS_MAX = 20_000;
const JEMALLOC = {
  LD_PRELOAD: "libjemalloc.so.2",
  MALLOC_CONF: "background_thread:true,narenas:1",
};
/**
 * Prints the size of the main thread's heap after a full collection. It uses a signal, because an IPC channel would
 * keep the server from restarting for glibc's allocator.
 */
const REPORT_HEAP = `process.on("SIGUSR2", () => {
  gc();
  require("node:fs").writeSync(1, String(process.memoryUsage().heapUsed));
});`;

/** That of the image, if it is installed. An empty `LD_PRELOAD` selects the system's. */
export const ALLOCATOR: { readonly name: string; readonly env: object } = spawnSync(
  "cat",
  ["/proc/self/maps"],
  { env: { ...JEMALLOC, ...process.env } },
).stdout.includes("libjemalloc")
  ? { name: "jemalloc", env: JEMALLOC }
  : { name: "the system's allocator", env: {} };

/**
 * `proglog agent` as the image runs it under a memory limit. The limit is only reported to the process, so that the
 * proof needs no cgroup, and can show by how much a server exceeds it.
 */
export class LimitedServer implements AsyncDisposable {
  readonly name: string;
  readonly address: string;
  readonly gossipAddress: string;
  readonly kafkaAddress: string;
  peakMiB = 0;
  readonly #child: ChildProcess;
  readonly #exited: Promise<unknown>;
  #output = "";

  private constructor(name: string, child: ChildProcess, ports: readonly number[]) {
    this.name = name;
    [this.address = "", this.gossipAddress = "", this.kafkaAddress = ""] = ports.map(
      (port) => `127.0.0.1:${port}`,
    );
    this.#child = child;
    const timer = setInterval(
      () => (this.peakMiB = Math.max(this.peakMiB, this.anonymousMiB)),
      SAMPLE_MS,
    );
    this.#exited = once(child, "exit").finally(() => clearInterval(timer));
  }

  static async start(
    directory: string,
    name: string,
    limitMiB: number,
    flags: readonly string[],
  ): Promise<LimitedServer> {
    const ports = [await freePort(), await freePort(), await freePort()] as const;
    const preload = join(directory, `${name}-limit.cjs`);
    writeFileSync(
      preload,
      `process.constrainedMemory = () => ${limitMiB * 2 ** 20};\n${REPORT_HEAP}`,
    );
    const args = [
      ...[
        "--require",
        preload,
        "--expose-gc",
        `--max-old-space-size=${Math.floor(0.6 * limitMiB)}`,
      ],
      // Node 24 chooses this young generation under such a limit.
      `--max-semi-space-size=${limitMiB > 512 ? 16 : 1}`,
      ...[mainOf(), "agent", "--node-name", name, "--data-dir", join(directory, name), ...flags],
      ...[
        `--rpc-port=${ports[0]}`,
        `--bind-addr=127.0.0.1:${ports[1]}`,
        `--kafka-port=${ports[2]}`,
      ],
    ];
    const env = { UV_THREADPOOL_SIZE: "8", ...ALLOCATOR.env, ...process.env };
    const child = spawn(process.execPath, args, {
      env,
      stdio: ["ignore", "pipe", "pipe"],
    });
    const server = new LimitedServer(name, child, ports);
    await new Promise<unknown>((resolve) => {
      child.stderr.setEncoding("utf8").on("data", (text: string) => {
        server.#output = (server.#output + text).slice(-OUTPUT_CHARS_MAX);
        if (/(?<!not yet) ready: /.test(server.#output)) resolve(undefined);
      });
      void server.#exited.then(resolve);
    });
    server.assertRunning();
    return server;
  }

  /** 0 once it has exited. */
  get anonymousMiB(): number {
    if (this.#hasExited) return 0;
    const status = readFileSync(`/proc/${this.#child.pid}/status`, "latin1");
    return Number(/^RssAnon:\s*(\d+)/m.exec(status)?.[1] ?? 0) / 1_024;
  }

  /** Forces a garbage collection. */
  async liveHeapMiB(): Promise<number> {
    this.assertRunning();
    this.#child.kill("SIGUSR2");
    const [bytes] = (await once(this.#child.stdout as Readable, "data")) as [Buffer];
    return Number(bytes.toString()) / 2 ** 20;
  }

  /** Call it right after the start, because only the end of the server's output is kept. */
  assertConfigured(): void {
    const [warning] = /^.*memory\.misconfigured.*$/m.exec(this.#output) ?? [];
    if (warning !== undefined) throw new Error(`a server may not fit into its limit:\n${warning}`);
  }

  assertRunning(): void {
    if (this.#hasExited) throw new Error(`a server has exited:\n${this.#output}`);
  }

  get #hasExited(): boolean {
    return this.#child.exitCode !== null || this.#child.signalCode !== null;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#exited;
  }
}
