/**
 * The peak `RssAnon` of the commands that copy a log, under an imitated limit of 256 MiB. It needs Linux, and free disk
 * space of four times the log.
 *
 *     PROVE_LOG_MB=300       the size of the log; default: 2000
 *     PROVE_HEAP_FLAGS=off   leaves V8's heap as large as the machine allows
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { closeSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { BatchBuilder } from "../../../src/base/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import { inFolder } from "../../prove/folder.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { FileBucket } from "../../support/file-bucket.ts";
import { cleanEnvironment } from "../../support/program.ts";
import { AgentProcess, MAIN } from "../support/agent.ts";

const LIMIT_MIB = 256;
const SAMPLE_MS = 10;
const TOPIC = "events";
const LOG_BYTES = 1e6 * Number(process.env["PROVE_LOG_MB"] ?? 2_000);
const HEAP_FLAGS =
  process.env["PROVE_HEAP_FLAGS"] === "off"
    ? ""
    : "--max-old-space-size=153 --max-semi-space-size=1";

interface Shape {
  readonly partitions: number;
  readonly valueBytes: number;
  readonly batchRecords: number;
  /** The batches of one request. */
  readonly batches: number;
  readonly logBytes: number;
  /** For the export of a data directory. That of a server is always JSON. */
  readonly format: "json" | "batches";
}

const SHAPES: readonly Shape[] = [
  {
    partitions: 32,
    valueBytes: 4_000,
    batchRecords: 200,
    batches: 1,
    logBytes: LOG_BYTES,
    format: "batches",
  },
  {
    partitions: 32,
    valueBytes: 20,
    batchRecords: 1,
    batches: 200,
    logBytes: LOG_BYTES / 20,
    format: "json",
  },
];

/** Resolves with the number of records. */
async function fill(address: string, shape: Shape): Promise<number> {
  const { partitions, valueBytes, batchRecords, batches, logBytes } = shape;
  await using client = connect(address);
  await client.createTopic(TOPIC, { partitions });
  const builder = new BatchBuilder();
  for (let at = 0; at < batchRecords; at++) {
    assert.ok(builder.add({ value: randomBytes(valueBytes) }, Date.now()));
  }
  const batch = builder.finish();
  const request = Array.from({ length: batches }, () => batch);
  const rounds = Math.ceil(logBytes / (partitions * batches * batch.length));
  const logs = Array.from({ length: partitions }, (_, partition) =>
    client.topic(TOPIC, { partition }),
  );
  for (let round = 0; round < rounds; round++) {
    for (const log of logs) await log.produceBatches(request, round * batches * batchRecords);
  }
  return rounds * partitions * batches * batchRecords;
}

async function recordsAt(address: string): Promise<number> {
  await using client = connect(address);
  return (await client.describeTopic(TOPIC)).partitions.reduce((sum, { next }) => sum + next, 0);
}

/** Runs a command that must succeed, and resolves with its peak in MiB. */
async function peakOf(
  args: readonly string[],
  env: NodeJS.ProcessEnv,
  output: string,
): Promise<number> {
  const stdout = openSync(output, "w");
  const child = spawn(process.execPath, [MAIN, ...args], {
    env,
    stdio: ["ignore", stdout, "pipe"],
  });
  closeSync(stdout);
  let stderr = "";
  child.stderr?.setEncoding("utf8").on("data", (text: string) => (stderr += text));
  let peakKiB = 0;
  const timer = setInterval(() => {
    const status = readFileSync(`/proc/${child.pid}/status`, "utf8");
    peakKiB = Math.max(peakKiB, Number(/RssAnon:\s*(\d+)/.exec(status)?.[1] ?? 0));
  }, SAMPLE_MS);
  child.on("exit", () => clearInterval(timer));
  await once(child, "close");
  assert.equal(child.exitCode, 0, `proglog ${args.join(" ")}: ${stderr}`);
  return Math.ceil(peakKiB / 1_024);
}

async function run(folder: string, shape: Shape): Promise<Figures> {
  const path = (name: string): string => join(folder, name);
  const dataDir = path("data");
  const copy = path("copy");
  const exported = path("export");
  writeFileSync(path("limit.cjs"), `process.constrainedMemory = () => ${LIMIT_MIB * 2 ** 20};`);
  await using bucket = await FileBucket.start(path("bucket"));
  const env = cleanEnvironment({
    ...bucket.env,
    NODE_OPTIONS: `--require "${path("limit.cjs")}" ${HEAP_FLAGS}`,
  });
  const peaks: Record<string, number> = {};
  const measure = async (name: string, args: string[], output = path("stdout")): Promise<void> => {
    const begunAtMs = performance.now();
    peaks[name] = await peakOf(args, env, output);
    process.stdout.write(
      `${name}: ${peaks[name]} MiB, ${Math.round(performance.now() - begunAtMs)} ms\n`,
    );
  };

  await using source = new AgentProcess({ dataDir });
  const address = await source.ready;
  const records = await fill(address, shape);
  const checkCopy = async (write?: (to: string) => Promise<void>): Promise<void> => {
    {
      await using target = new AgentProcess({ dataDir: copy });
      await write?.(await target.ready);
      assert.equal(await recordsAt(await target.ready), records);
    }
    rmSync(copy, { recursive: true });
  };

  const locations = {
    directory: path("backup"),
    S3: "s3://bucket/backup",
    tar: path("backup.tar"),
  };
  for (const [kind, location] of Object.entries(locations)) {
    await measure(`backup (${kind})`, ["backup", location, "--address", address]);
    await measure(`archive verify (${kind})`, ["archive", "verify", location]);
    await measure(`restore (${kind})`, ["restore", location, "--data-dir", copy]);
    await checkCopy();
    if (kind === "S3") bucket.clear();
    else rmSync(location, { recursive: true });
  }
  await checkCopy((to) =>
    measure("mirror", ["mirror", TOPIC, "--from", address, "--to", to, "--until-end"]),
  );
  const exporting = ["log", "export", "--topic", TOPIC];
  const importing = ["log", "import", exported];
  await measure("log export (server)", [...exporting, "--address", address], exported);
  await checkCopy((to) => measure("log import (server)", [...importing, "--address", to]));
  source.signal("SIGTERM");
  await source.ended;
  const { format } = shape;
  await measure("log export (directory)", [...exporting, dataDir, "--format", format], exported);
  await measure("log import (directory)", [...importing, "--data-dir", copy, "--format", format]);
  await checkCopy();
  assert.deepEqual(
    Object.entries(peaks).filter(([, peak]) => peak > 0.9 * LIMIT_MIB),
    [],
  );
  return peaks;
}

export const proof: Proof = {
  // Results are stored by name, and a trial with other options must not count as the proof.
  name: `command-memory-${LOG_BYTES / 1e6}mb${HEAP_FLAGS === "" ? "-no-heap-flags" : ""}`,
  title: `backup, restore, archive verify, mirror, log export and log import stay below 90 % of ${LIMIT_MIB} MiB`,
  parts: SHAPES.length,
  run: (part) => inFolder((folder) => run(folder, SHAPES[part] as Shape)),
  summary: (parts) =>
    Object.keys(parts[0] ?? {})
      .map((name) => `${name} ${Math.max(...parts.map((peaks) => peaks[name] ?? 0))} MiB`)
      .join(", "),
};
