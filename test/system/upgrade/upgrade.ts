import assert from "node:assert/strict";
import { execFile, fork, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { inspect, promisify } from "node:util";
import { ProglogError } from "../../../src/base/index.ts";
import type { Client, connect } from "../../../src/clients/node/index.ts";
import { LAST_RELEASE } from "../../fixtures/recorded.ts";
import { installOffline } from "../../support/package.ts";
import { cleanEnvironment } from "../../support/program.ts";
import { root } from "../../support/root.ts";
import { until } from "../kafka/tools/until.ts";
import { Acks } from "../support/acks.ts";
import { MAIN, proglog } from "../support/agent.ts";
import type { ClusterProcesses } from "../support/cluster.ts";

/** The compiled programs of a version. */
export interface Version {
  /** The number of a release. */
  readonly release?: string;
  /** The command line. */
  readonly main: string;
  /** The module with the client. */
  readonly client: string;
  /** Additional flags for its servers. */
  readonly flags?: readonly string[];
}

const EXPLAINING_LINES = 10;
const PATIENCE_MS = 60_000;

export const PRESENT: Version = { main: MAIN, client: join(root, "dist", "client", "index.js") };

/**
 * Installs the last release in a folder. To start its servers, pass `main` to `AgentProcess`, to
 * `ClusterProcesses.start`, or to `install` for one server of a cluster.
 */
export function installRelease(folder: string): Version {
  installOffline(
    folder,
    join(root, "test", "fixtures", `release-${LAST_RELEASE}`, "package.tar.gz"),
  );
  const dist = join(folder, "node_modules", "proglog", "dist");
  const main = join(dist, "cli", "main.js");
  const client = join(dist, "client", "index.js");
  return { release: LAST_RELEASE, main, client };
}

/** Runs a command of a version without blocking the clients in this process. Rejects if it fails. */
export async function commandOf({ main }: Version, ...args: readonly string[]): Promise<string> {
  const options = { env: cleanEnvironment(), timeout: PATIENCE_MS, maxBuffer: Infinity };
  return (await promisify(execFile)(process.execPath, [main, ...args], options)).stdout;
}

/** The client of a version in this process. */
export async function clientOf(version: Version, addresses: string): Promise<Client> {
  const module = (await import(pathToFileURL(version.client).href)) as { connect: typeof connect };
  return module.connect(addresses);
}

/**
 * Installs a version on one server after another, on the leader last. Clients make progress around each step. The
 * server `kept` is left out, but `check` gets it as one of the rest.
 */
export async function replaceAll(
  cluster: ClusterProcesses,
  version: Version,
  progress: () => Promise<unknown>,
  check: (at: number, rest: readonly number[]) => Promise<void> | void = () => undefined,
  kept?: number,
): Promise<void> {
  const last = kept ?? (await cluster.leader());
  const rest = [...[...cluster.addresses.keys()].filter((at) => at !== last), last];
  for (let at = rest.shift(); at !== undefined && at !== kept; at = rest.shift()) {
    await explained(cluster, progress);
    assert.equal(await cluster.end(at, "SIGTERM"), 0);
    cluster.install(at, version.main, version.flags);
    await cluster.run(at);
    await check(at, rest);
  }
  await explained(cluster, progress);
}

/**
 * Retries an idempotent call after a retryable error, but only while a server runs the release. On a busy disk,
 * such a leader steps down, and the election and the next leader's start can outlast the call's timeout.
 */
export async function retryOnRelease<T>(
  cluster: ClusterProcesses,
  call: (isRetry: boolean) => Promise<T>,
): Promise<T> {
  if (cluster.addresses.every((_, at) => (cluster.mainOf(at) ?? MAIN) === MAIN)) return call(false);
  let attempts = 0;
  const outcome = await until("the call succeeds", async () => {
    const [settled] = await Promise.allSettled([call(attempts++ > 0)]);
    const error: unknown = settled.status === "rejected" && settled.reason;
    if (error instanceof ProglogError && error.retryable) throw error;
    return settled;
  });
  if (outcome.status === "rejected") throw outcome.reason;
  return outcome.value;
}

/** If the clients hang, the error has the stack of its cause, and the status and the last output of each server. */
async function explained(
  cluster: ClusterProcesses,
  progress: () => Promise<unknown>,
): Promise<void> {
  try {
    await progress();
  } catch (cause) {
    const states = cluster.addresses.map(async (address, at) => {
      const status = await proglog(address, "cluster", "status").catch(String);
      const output = cluster.server(at).stderr.trimEnd().split("\n").slice(-EXPLAINING_LINES);
      return [`server-${at} at ${address}:`, status, ...output].join("\n");
    });
    throw new Error([inspect(cause), ...(await Promise.all(states))].join("\n"), { cause });
  }
}

/** The client of a version in its own process. `upgrade-client.ts` describes what it does. */
export class VersionClient implements AsyncDisposable {
  /** The number of appends with an unknown outcome. */
  unknown = 0;
  readonly #child: ChildProcess;
  readonly #acks = new Acks();
  /** Rejects when the process fails. */
  readonly #ended: Promise<void>;
  #finished: (() => void) | undefined;

  constructor({ client }: Version, addresses: readonly string[], name: string) {
    const program = join(import.meta.dirname, "upgrade-client.ts");
    const env = cleanEnvironment();
    const args = [client, addresses.join(","), name];
    this.#child = fork(program, args, { env, stdio: ["ignore", "inherit", "pipe", "ipc"] });
    let output = "";
    this.#child.stderr?.setEncoding("utf8").on("data", (text: string) => {
      output += text;
      process.stderr.write(text);
    });
    this.#child.on("message", (what) => {
      if (what === "acknowledged") this.#acks.take();
      else if (what === "finished") this.#finished?.();
      else this.unknown += 1;
    });
    this.#ended = once(this.#child, "close").then(([code, signal]) => {
      throw new Error(`the client ${name} ended with ${String(code ?? signal)}:\n${output}`);
    });
    // Prevents an unhandled rejection before someone waits.
    this.#ended.catch(() => undefined);
  }

  /** Resolves after this number of further steps of each writer and of the follower. */
  async progress(count = 10): Promise<void> {
    await Promise.race([this.#acks.more(count), this.#ended]);
  }

  /** Adds a pause between appends. */
  throttle(restMs: number): void {
    this.#send(restMs);
  }

  /** Ends the appends, and resolves when the client has found all its records. */
  async finish(): Promise<void> {
    const finished = new Promise<void>((resolve) => (this.#finished = resolve));
    this.#send("finish");
    const late = once(AbortSignal.timeout(PATIENCE_MS), "abort").then(() => {
      throw new Error("the client does not end");
    });
    await Promise.race([finished, this.#ended, late]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#child.exitCode === null && this.#child.signalCode === null) {
      this.#child.kill("SIGKILL");
    }
    await this.#ended.catch(() => undefined);
  }

  /** Ignores a closed channel, because `progress` and `finish` report why the client has ended. */
  #send(message: number | "finish"): void {
    this.#child.send(message, () => undefined);
  }
}
