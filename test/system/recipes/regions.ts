/** The settings and the command of docs/recipes/second-region.md, with MinIO as the distant bucket. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import { connect } from "../../../src/clients/node/index.ts";
import { launchMinio } from "../../../src/storage/archive/testing/minio.ts";
import type { S3Server } from "../../../src/storage/archive/testing/s3-server.ts";
import { StoreProxy } from "../../../src/storage/archive/testing/store-proxy.ts";
import { readDocument } from "../../repository/documents.ts";
import { findFiles } from "../../repository/snippets.ts";
import { cleanEnvironment } from "../../support/program.ts";
import { AgentProcess, MAIN } from "../support/agent.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { freePort } from "../support/ports.ts";

/** Added to each request of the first region. */
const DISTANCE_MS = 80;
const APPEND_PAUSE_MS = 5;
/** The last of these uploads is lost with the region. */
const UPLOADS = 3;
const PATIENCE_MS = 60_000;

export class Regions implements AsyncDisposable {
  readonly #folder = mkdtempSync(join(tmpdir(), "proglog-regions-"));
  readonly #files = findFiles(readDocument("docs/recipes/second-region.md"));
  readonly #store: S3Server;
  readonly #distant: StoreProxy;

  private constructor(store: S3Server, distant: StoreProxy) {
    this.#store = store;
    this.#distant = distant;
    distant.delayMs = DISTANCE_MS;
  }

  static async open(): Promise<Regions> {
    const store = await launchMinio(await freePort());
    return new Regions(store, await StoreProxy.start(store.endpoint));
  }

  startFirst(): Promise<ClusterProcesses> {
    const env = this.#envOf(this.#distant);
    return ClusterProcesses.start({ folder: this.#folder, flags: this.#settings("first"), env });
  }

  /**
   * Appends the numbers from 0 to the topic `numbers`, and kills all servers at the worst moment: just before an
   * upload arrives. Returns the time of each acknowledgement.
   */
  async loseFirst(cluster: ClusterProcesses): Promise<number[]> {
    const acknowledgedMs: number[] = [];
    await using client = connect(cluster.addresses.join(","));
    const numbers = client.topic("numbers", { create: true });
    const late = AbortSignal.timeout(PATIENCE_MS);
    const lost = new AbortController();
    let uploads = 0;
    this.#distant.intercept = (method, url) => {
      const isUpload = method === "PUT" && url.includes("/tail/") && acknowledgedMs.length > 0;
      if (isUpload) uploads++;
      if (uploads < UPLOADS) return undefined;
      return () => sleep(DISTANCE_MS).then(() => lost.abort());
    };
    while (!lost.signal.aborted) {
      await numbers.produce({ value: `${acknowledgedMs.length}` }, { signal: late });
      acknowledgedMs.push(performance.now());
      await sleep(APPEND_PAUSE_MS);
    }
    await Promise.all([0, 1, 2].map((at) => cluster.end(at, "SIGKILL")));
    this.#distant.intercept = undefined;
    return acknowledgedMs;
  }

  /** Steps 2 and 3 of the page. */
  async failOver(): Promise<AgentProcess> {
    const env = this.#envOf(this.#store);
    const script = `proglog() { "$NODE" "$MAIN" "$@"; }\n${this.#fileOf("restore.sh")}`;
    const options = {
      cwd: this.#folder,
      env: cleanEnvironment({ ...env, NODE: process.execPath, MAIN }),
    };
    await promisify(execFile)("sh", ["-euc", script.replace("/var/lib/", "")], options);
    const flags = this.#settings("second", "bootstrap: true\n");
    return new AgentProcess({ dataDir: join(this.#folder, "proglog"), flags, env });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#distant[Symbol.asyncDispose]();
    await this.#store.stop();
    rmSync(this.#folder, { recursive: true, force: true, maxRetries: 3 });
  }

  #envOf({ endpoint }: { readonly endpoint: string }): Record<string, string> {
    return { ...this.#store.env, AWS_ENDPOINT_URL: endpoint, AWS_ENDPOINT_URL_S3: endpoint };
  }

  #fileOf(name: string): string {
    const text = this.#files.get(name) ?? assert.fail(`the page has no ${name}`);
    return text.replace("s3://standby/", `s3://${this.#store.bucket}/`);
  }

  #settings(region: string, more = ""): string[] {
    const file = join(this.#folder, `${region}.yaml`);
    writeFileSync(file, this.#fileOf("proglog.yaml") + more);
    return ["--config-file", file];
  }
}

/** Checks that the restored numbers are those from 0 on, without a gap, and returns their count. */
export async function countNumbers(address: string): Promise<number> {
  await using client = connect(address);
  let count = 0;
  for await (const record of client.topic("numbers").records({ consistency: "linearizable" })) {
    assert.equal(record.text(), `${count++}`);
  }
  return count;
}
