/** A real S3 server on loopback: SeaweedFS, whose program is `weed`. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { AwsClient } from "aws4fetch";

const KEYS = { accessKeyId: "test", secretAccessKey: "test-secret" };
const READY_MS_MAX = 120_000;
const POLL_MS = 100;
const PORT_FLAGS = ["s3", "master", "volume", "filer"].flatMap((part) => [
  `${part}.port`,
  `${part}.port.grpc`,
]);

export interface Seaweed extends AsyncDisposable {
  readonly endpoint: string;
  /** A bucket that exists. Give each test a prefix of its own. */
  readonly bucket: string;
  /** The `AWS_*` variables for this server. */
  readonly env: Readonly<Record<string, string>>;
  /** For signals, such as SIGSTOP for a store that hangs. */
  readonly pid: number;
  /** Kills the server, and deletes its files. */
  stop(): Promise<void>;
}

/** Resolves when objects are stored without a wait, after about 17 s. Each volume holds 256 MiB. */
export async function launchSeaweed({
  volumesMax = 32,
  freePort = automaticPort,
}: { volumesMax?: number; freePort?: () => Promise<number> } = {}): Promise<Seaweed> {
  const folder = mkdtempSync(join(tmpdir(), "proglog-seaweed-"));
  mkdirSync(join(folder, "data"));
  const credentials = [{ accessKey: KEYS.accessKeyId, secretKey: KEYS.secretAccessKey }];
  const identity = { name: "test", credentials, actions: ["Admin", "Read", "Write", "List"] };
  writeFileSync(join(folder, "s3.json"), JSON.stringify({ identities: [identity] }));
  const chosen = new Set<number>();
  while (chosen.size < PORT_FLAGS.length) chosen.add(await freePort());
  const ports = [...chosen];
  const child = spawn(
    "weed",
    [
      ...["-logtostderr", "server", "-dir=data", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"],
      ...["-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=256"],
      ...["-s3", "-s3.port.iceberg=0", "-s3.iam=false", "-s3.config=s3.json"],
      ...["-filer.localSocket=f.sock", "-s3.localSocket=s.sock"],
      ...[`-volume.max=${volumesMax}`, "-volume.preStopSeconds=0"],
      ...PORT_FLAGS.map((flag, at) => `-${flag}=${ports[at]}`),
    ],
    // It would take the user's own AWS keys from the environment, and its settings from the home.
    {
      cwd: folder,
      env: { PATH: process.env["PATH"], HOME: folder },
      stdio: ["ignore", "ignore", "pipe"],
    },
  );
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
  const endpoint = `http://127.0.0.1:${ports[0]}`;
  const bucket = "proglog";
  const endsAtMs = performance.now() + READY_MS_MAX;
  while (!(await isWritable(`${endpoint}/${bucket}`))) {
    if (child.exitCode !== null || child.pid === undefined || performance.now() > endsAtMs) {
      await stop();
      throw new Error(`SeaweedFS did not start: ${said}`);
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

async function automaticPort(): Promise<number> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await once(server.close(), "close");
  return port;
}

/**
 * Creates the bucket, and writes twice. For 15 s after its start, the master assigns no space if it
 * has a volume (`Topology.IsWarmingUp`). The first write creates one, so only the second one waits.
 */
async function isWritable(bucketUrl: string): Promise<boolean> {
  const client = new AwsClient({ ...KEYS, service: "s3", region: "us-east-1", retries: 0 });
  const succeeds = async (method: string, path: string, body?: string): Promise<boolean> => {
    const signal = AbortSignal.timeout(READY_MS_MAX);
    const answer = await client.fetch(bucketUrl + path, { method, body: body ?? null, signal });
    await answer.arrayBuffer();
    return answer.ok;
  };
  try {
    await succeeds("PUT", "");
    for (const body of ["first", "second"])
      if (!(await succeeds("PUT", "/ready", body))) return false;
    return await succeeds("DELETE", "/ready");
  } catch {
    return false;
  }
}
