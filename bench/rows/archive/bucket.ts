/** What the rows about archives share: a bucket at some distance, and the command line. */
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { env, execPath } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import type { Tiering } from "../../../src/base/index.ts";
import { launchSeaweed } from "../../../src/storage/archive/testing/seaweed.ts";
import type { Seaweed } from "../../../src/storage/archive/testing/seaweed.ts";
import { ClusterClient, connect } from "../../../src/clients/node/index.ts";
import { Child } from "../../processes/child.ts";
import { mainOf } from "../../support/agent-program.ts";
import { cpuSeconds } from "../../support/processes.ts";
import { skipped } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { AgentServer } from "../../support/servers.ts";
import { VALUE_POOL } from "../../support/values.ts";

const DELAY_MS = 30;
const VOLUMES_MAX = 128;
const LOOK_MS = 20;
const FILL_VALUE = Buffer.concat(VALUE_POOL.slice(0, 10));

export const BUCKET_NOTE: string = `SeaweedFS on this machine, behind a proxy that adds ${DELAY_MS} ms to each request`;

/** The result of a row if SeaweedFS is not installed; undefined if it is. */
export function withoutSeaweed(row: string): RowResult[] | undefined {
  if (spawnSync("weed", ["--help"]).error === undefined) return undefined;
  return [skipped({ row, unit: "-" }, "-", "the program weed (SeaweedFS) is not installed")];
}

/** Processes that start after it use this bucket's server, through the variables of AWS. */
export class Bucket implements AsyncDisposable {
  readonly endpoint: string;
  readonly seaweed: Seaweed;
  readonly #proxy: Child;

  private constructor(seaweed: Seaweed, proxy: Child, endpoint: string) {
    this.seaweed = seaweed;
    this.#proxy = proxy;
    this.endpoint = endpoint;
  }

  static async start(): Promise<Bucket> {
    const seaweed = await launchSeaweed({ volumesMax: VOLUMES_MAX });
    const proxy = await Child.start("store-proxy-process", [seaweed.endpoint, String(DELAY_MS)]);
    const endpoint = (await proxy.call("endpoint")) as string;
    Object.assign(env, seaweed.env, { AWS_ENDPOINT_URL_S3: endpoint });
    return new Bucket(seaweed, proxy, endpoint);
  }

  location(prefix: string): string {
    return `s3://${this.seaweed.bucket}/${prefix}`;
  }

  /** Of the S3 server and the proxy. */
  get cpuSeconds(): number {
    return cpuSeconds(this.seaweed.pid) + this.#proxy.cpuSeconds;
  }

  /** The bodies of all answers so far. */
  async sentBytes(): Promise<number> {
    return (await this.#proxy.call("sentBytes")) as number;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#proxy[Symbol.asyncDispose]();
    await this.seaweed.stop();
  }
}

/** Appends records of 1,000 bytes. */
export async function fill(address: string, bytes: number, topic?: string): Promise<void> {
  await using client = connect(address);
  await using producer = (
    topic === undefined ? client : client.topic(topic, { create: true })
  ).producer();
  for (let sent = 0; sent < bytes; sent += FILL_VALUE.length) {
    await producer.send({ value: FILL_VALUE });
  }
  await producer.flush();
}

/** Resolves when the archive has all committed entries. The row's time limit ends the wait. */
export async function untilArchived(address: string): Promise<void> {
  await using operator = new ClusterClient(address);
  for (;;) {
    const { archive, commitIndex } = await operator.ask("GetStatus", {});
    if (archive === undefined || archive.archivedIndex >= commitIndex) return;
    if (archive.state === "stopped") throw new Error(`the archive stopped: ${archive.problem}`);
    await sleep(LOOK_MS);
  }
}

export async function tieringOf({ address }: AgentServer): Promise<Tiering> {
  await using operator = new ClusterClient(`ipv4:${address}`);
  return (await operator.ask("GetServerStatus", {})).disk.tiering as Tiering;
}

/** Runs the command line. */
export async function proglog(...args: readonly string[]): Promise<void> {
  const child = spawn(execPath, [mainOf(), ...args], { stdio: ["ignore", "ignore", "pipe"] });
  let said = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => (said += text));
  const [code] = (await once(child, "close")) as [number];
  if (code !== 0) throw new Error(`proglog ${args.join(" ")} failed: ${said}`);
}
