/** A folder and a bucket in SeaweedFS for one run, and the commands of an operator. */
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { openStore } from "../../../src/storage/archive/index.ts";
import { StoreProxy } from "../../../src/storage/archive/testing/store-proxy.ts";
import { ClusterClient } from "../../../src/clients/node/index.ts";
import { cleanEnvironment } from "../../support/program.ts";
import { startSeaweed } from "../../support/seaweed.ts";
import type { Seaweed } from "../../support/seaweed.ts";
import type { CliResult } from "../../support/server.ts";
import { until } from "../kafka/tools/until.ts";
import { AgentProcess, MAIN } from "../support/agent.ts";
import { contentsOf } from "./contents.ts";
import type { Contents } from "./contents.ts";

const COMMAND_MS_MAX = 180_000;

export class Lab implements AsyncDisposable {
  readonly folder: string;
  /** Servers reach the store through it; commands do not. */
  readonly proxy: StoreProxy;
  readonly #seaweed: Seaweed;
  #directories = 0;

  private constructor(folder: string, seaweed: Seaweed, proxy: StoreProxy) {
    this.folder = folder;
    this.#seaweed = seaweed;
    this.proxy = proxy;
  }

  static async open(): Promise<Lab> {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-archive-")));
    const seaweed = await startSeaweed();
    return new Lab(folder, seaweed, await StoreProxy.start(seaweed.endpoint));
  }

  location(prefix: string): string {
    return `s3://${this.#seaweed.bucket}/${prefix}`;
  }

  /** The variables of a server. */
  get env(): Readonly<Record<string, string>> {
    return { ...this.#seaweed.env, AWS_ENDPOINT_URL_S3: this.proxy.endpoint };
  }

  /** A path that does not exist yet. */
  newDirectory(): string {
    return join(this.folder, `directory-${this.#directories++}`);
  }

  command(args: readonly string[], main: string = MAIN): Promise<CliResult> {
    const env = cleanEnvironment({ ...this.env, AWS_ENDPOINT_URL_S3: this.#seaweed.endpoint });
    return new Promise((resolve) => {
      const options = { env, timeout: COMMAND_MS_MAX, killSignal: "SIGKILL" } as const;
      const child = execFile(process.execPath, [main, ...args], options, (_, stdout, stderr) =>
        resolve({ code: child.exitCode ?? -1, stdout, stderr }),
      );
    });
  }

  /** Runs a command that must succeed. */
  async run(...args: readonly string[]): Promise<string> {
    const { code, stdout, stderr } = await this.command(args);
    assert.equal(code, 0, `proglog ${args.join(" ")}: ${stdout}${stderr}`);
    return stdout;
  }

  /** Restores into a new directory, and starts a server there under another name. */
  async restored(location: string, ...flags: readonly string[]): Promise<AgentProcess> {
    const dataDir = this.newDirectory();
    await this.run("restore", location, "--data-dir", dataDir, ...flags);
    const names = ["--node-name", "restored", "--cluster-name", "beside"];
    return new AgentProcess({ dataDir, flags: [...names, "--kafka-port", "auto"] });
  }

  async restoredContents(location: string, ...flags: readonly string[]): Promise<Contents> {
    await using server = await this.restored(location, ...flags);
    return await server.explain(async () => contentsOf(await server.ready));
  }

  /** Kills a restore when it has created its log, and asks for a pack. */
  async interruptedRestore(location: string, dataDir: string): Promise<void> {
    const args = [MAIN, "restore", location, "--data-dir", dataDir];
    const child = spawn(process.execPath, args, { env: cleanEnvironment(this.env) });
    this.proxy.intercept = () =>
      existsSync(join(dataDir, "logs", "default", "raft.state"))
        ? () => Promise.resolve(child.kill("SIGKILL"))
        : undefined;
    assert.deepEqual(await once(child, "exit"), [null, "SIGKILL"]);
    this.proxy.intercept = undefined;
  }

  /** The keys of all objects that contain a text. */
  async objectsWith(location: string, text: string): Promise<string[]> {
    const env = { ...this.env, AWS_ENDPOINT_URL_S3: this.#seaweed.endpoint };
    const store = openStore(location, { env });
    const keys: string[] = [];
    for await (const { key } of store.list("")) {
      const found = await store.get(key);
      if (found !== undefined && (await buffer(found.chunks)).includes(text)) keys.push(key);
    }
    return keys;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.proxy[Symbol.asyncDispose]();
    await this.#seaweed[Symbol.asyncDispose]();
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 3 });
  }
}

/** Resolves with the archived index when the archive has all that was committed before the call. */
export async function untilArchived(address: string): Promise<number> {
  await using operator = new ClusterClient(address);
  let goal: number | undefined;
  return await until("the archive has all committed entries", async () => {
    const { archive, commitIndex, answeredBy, leader } = await operator.ask("GetStatus", {});
    assert.ok(answeredBy === leader && archive?.state === "archiving", JSON.stringify(archive));
    goal ??= commitIndex;
    return archive.archivedIndex >= goal ? archive.archivedIndex : undefined;
  });
}
