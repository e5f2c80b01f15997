/** A real S3 server on loopback, with static keys. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { AwsClient } from "aws4fetch";

export const KEYS = { accessKeyId: "test", secretAccessKey: "test-secret" } as const;
const READY_MS_MAX = 120_000;
const POLL_MS = 100;

export interface S3Server extends AsyncDisposable {
  readonly endpoint: string;
  /** A bucket that exists. Give each test a prefix of its own. */
  readonly bucket: string;
  /** The `AWS_*` variables for this server. */
  readonly env: Readonly<Record<string, string>>;
  /** The server's process id. A test can send it SIGSTOP to simulate a store that hangs. */
  readonly pid: number;
  /** Kills the server, and deletes its files. */
  stop(): Promise<void>;
}

export interface S3Program {
  readonly program: string;
  /** The program's arguments. It runs in a new directory that contains `files` and an empty `data` subdirectory. */
  readonly args: readonly string[];
  readonly files?: Readonly<Record<string, string>>;
  readonly variables?: Readonly<Record<string, string>>;
  readonly port: number;
}

/** Starts an S3 server. Resolves once the server has finished warming up and accepts writes. */
export async function launchS3Server(options: S3Program): Promise<S3Server> {
  const { program, args, files = {}, variables, port } = options;
  const folder = mkdtempSync(join(tmpdir(), `proglog-${program}-`));
  mkdirSync(join(folder, "data"));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  const child = spawn(program, args, {
    cwd: folder,
    // Isolate the server from the user's AWS keys and from the settings in the home directory.
    env: { PATH: process.env["PATH"], HOME: folder, ...variables },
    stdio: ["ignore", "ignore", "pipe"],
  });
  let said = "";
  child.stderr
    .setEncoding("utf8")
    .on("data", (text: string) => (said = (said + text).slice(-4000)));
  const ended = new Promise((resolve) => child.on("close", resolve).on("error", resolve));
  const kill = (): void => void child.kill("SIGKILL");
  process.on("exit", kill);
  const stop = async (): Promise<void> => {
    kill();
    await ended;
    process.off("exit", kill);
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  };
  const endpoint = `http://127.0.0.1:${port}`;
  const bucket = "proglog";
  const endsAtMs = performance.now() + READY_MS_MAX;
  while (!(await isWritable(`${endpoint}/${bucket}`))) {
    if (child.exitCode !== null || child.pid === undefined || performance.now() > endsAtMs) {
      await stop();
      throw new Error(`${program} did not start: ${said}`);
    }
    await sleep(POLL_MS);
  }
  const env = {
    AWS_ENDPOINT_URL: endpoint,
    AWS_ACCESS_KEY_ID: KEYS.accessKeyId,
    AWS_SECRET_ACCESS_KEY: KEYS.secretAccessKey,
  };
  return { endpoint, bucket, env, pid: child.pid as number, stop, [Symbol.asyncDispose]: stop };
}

export async function automaticPort(): Promise<number> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await once(server.close(), "close");
  return port;
}

/**
 * Creates the bucket, and tests it with two writes. For 15 s after startup, SeaweedFS's master delays writes, but only
 * once a volume exists (`Topology.IsWarmingUp`). The first write creates that volume, so only the second write shows
 * whether the warm-up is over.
 */
async function isWritable(bucketUrl: string): Promise<boolean> {
  const client = new AwsClient({ ...KEYS, service: "s3", region: "us-east-1", retries: 0 });
  const succeeds = async (method: string, path: string, body?: string): Promise<boolean> => {
    const signal = AbortSignal.timeout(READY_MS_MAX);
    const response = await client.fetch(bucketUrl + path, { method, body: body ?? null, signal });
    await response.arrayBuffer();
    return response.ok;
  };
  try {
    await succeeds("PUT", "");
    for (const body of ["first", "second"]) {
      if (!(await succeeds("PUT", "/ready", body))) return false;
    }
    return await succeeds("DELETE", "/ready");
  } catch {
    return false;
  }
}
