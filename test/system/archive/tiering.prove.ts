/**
 * Three servers on small file systems get the same appends as a server without tiering.
 * `TIERING_MIB` sets the size of the log.
 */
import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readdirSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import kafkajs from "kafkajs";
import { hasCode } from "../../../src/base/index.ts";
import type { Tiering } from "../../../src/base/index.ts";
import { ClusterClient, connect } from "../../../src/clients/node/index.ts";
import { openStore } from "../../../src/storage/archive/index.ts";
import type { ObjectStore } from "../../../src/storage/archive/index.ts";
import { bodyOf } from "../../../src/storage/archive/stores/body.ts";
import { launchMinio } from "../../../src/storage/archive/testing/minio.ts";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { digestBy, READERS } from "../../archive/readers.ts";
import type { ReaderName, ReadServer } from "../../archive/readers.ts";
import { until } from "../../support/until.ts";
import { AgentProcess, proglog } from "../support/agent.ts";
import { tieringAt } from "../support/archived.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { run as command } from "../support/mounts.ts";
import { freePort } from "../support/ports.ts";
import { installRelease } from "../upgrade/upgrade.ts";

const MiB = 2 ** 20;
const LOG_BYTES = Number(process.env["TIERING_MIB"] ?? 5_120) * MiB;
const DISK_BYTES = 256 * MiB;
const LOCAL_BYTES = 64 * MiB;
const FLAGS = ["--segment-bytes", "8MiB", "--compaction-interval", "1s"];
/** A transaction spans this much of the log. */
const ROUND_BYTES = 32 * MiB;
const VALUE = randomBytes(2_048).toString("hex");
const SECRET = "a text that must be erased";
const SERVERS = [0, 1, 2];
/** Each has a topic of its name, with a fifth of the log. */
const NAMES = Object.keys(READERS) as ReaderName[];
/** The calls of an eviction, and the files that they get. */
const EVICTION_STEPS = [
  ["fsync,fdatasync", ".index"],
  ["openat", "cold.list.tmp"],
  ["rename,renameat,renameat2", "cold.list.tmp"],
  ["unlink,unlinkat", ".log"],
] as const;

interface Stage {
  readonly tiered: ClusterProcesses;
  readonly plain: ClusterProcesses;
  readonly store: ObjectStore;
}

function tell(text: string): void {
  process.stderr.write(`${Math.round(performance.now() / 1_000)} s: ${text}\n`);
}

function eventually(what: string, isSo: () => Promise<boolean>): Promise<void> {
  return until(isSo, `not true: ${what}`, 720_000, () => sleep(100));
}

function serverOf(cluster: ClusterProcesses, at: number): ReadServer {
  return {
    rpcAddress: cluster.addresses[at] ?? "",
    kafkaAddress: cluster.kafkaAddresses.split(",")[at],
  };
}

function tieringOf(cluster: ClusterProcesses, at: number): Promise<Tiering> {
  return tieringAt(cluster.addresses[at] ?? "");
}

async function run(): Promise<Figures> {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-tiering-")));
  const mounted: string[] = [];
  try {
    for (const disk of SERVERS.map((at) => join(folder, `server-${at}`))) {
      mkdirSync(disk);
      command("mount", "-t", "tmpfs", "-o", `size=${DISK_BYTES},mode=700`, "tmpfs", disk);
      mounted.push(disk);
    }
    return await runIn(folder);
  } finally {
    for (const disk of mounted) command("umount", "--lazy", disk);
    rmSync(folder, { recursive: true });
  }
}

async function runIn(folder: string): Promise<Figures> {
  await using minio = await launchMinio(await freePort());
  const { env } = minio;
  const location = `s3://${minio.bucket}/log`;
  const flags = [...FLAGS, "--archive", location, "--local-bytes", String(LOCAL_BYTES)];
  await using tiered = await ClusterProcesses.start({ folder, flags, env, hasKafka: true });
  await using plain = await ClusterProcesses.start({
    folder: join(folder, "plain"),
    count: 1,
    flags: [...FLAGS, "--fsync", "relaxed"],
    hasKafka: true,
  });
  const stage = { tiered, plain, store: openStore(location, { env }) };
  let records: number;
  try {
    await fill(stage);
    await erase(stage);
    await untilCompacted(stage);
    await surviveOutage(stage, minio.pid);
    await replace(stage);
    records = await compare(stage);
    await searchErased(stage);
    await losePack(stage);
  } catch (error) {
    tell(String(error));
    for (const at of SERVERS) tell(`server ${at}: ${tiered.server(at).stderr.slice(-3_000)}`);
    throw error;
  }
  const { coldBytes, localBytes } = await tieringOf(tiered, 0);
  await tiered.end(0, "SIGTERM");
  const { main } = installRelease(join(folder, "release"), "0.3.0");
  await using released = new AgentProcess({ dataDir: tiered.dataDir(0), main });
  await assert.rejects(released.ready, /version/);
  tell(`0.3.0 says: ${released.stderr}`);
  return { records, coldMiB: Math.round(coldBytes / MiB), localMiB: Math.round(localBytes / MiB) };
}

async function fill({ tiered, plain }: Stage): Promise<void> {
  for (const cluster of [tiered, plain]) {
    await using client = cluster.only(0);
    for (const name of [...NAMES, "payments", "people"]) await client.createTopic(name);
    // Records of this age are cold when a round reads them.
    await client.createTopic("prices", { compact: true, settings: { "segment.ms": "20000" } });
  }
  const steps = [...EVICTION_STEPS];
  for (let round = 0; round * ROUND_BYTES < LOG_BYTES; round++) {
    const step = round * ROUND_BYTES > LOCAL_BYTES ? steps.shift() : undefined;
    const killed = step && killInEviction(tiered, step);
    await Promise.all([appendRound(tiered, round), appendRound(plain, round), killed]);
    // On loopback, appends are faster than uploads.
    for (const at of SERVERS) {
      await eventually(
        "segments are evicted",
        async () => (await tieringOf(tiered, at)).localBytes <= LOCAL_BYTES + ROUND_BYTES,
      );
    }
    if (round % 16 === 7) tell(`round ${round}: ${JSON.stringify(await tieringOf(tiered, 0))}`);
  }
  assert.deepEqual(steps, []);
}

async function appendRound(cluster: ClusterProcesses, round: number): Promise<void> {
  const { rpcAddress, kafkaAddress = "" } = serverOf(cluster, await cluster.leader());
  await using client = connect(rpcAddress);
  const kafka = new kafkajs.Kafka({ brokers: [kafkaAddress], logLevel: kafkajs.logLevel.NOTHING });
  const payer = kafka.producer({ transactionalId: "payer" });
  await payer.connect();
  try {
    const transaction = await payer.transaction();
    for (const name of NAMES) {
      await transaction.send({ topic: "payments", messages: [{ value: `${round} ${name}` }] });
      await using producer = client.topic(name).producer();
      for (let n = 0; n * VALUE.length * NAMES.length < ROUND_BYTES; n++) {
        await producer.send({ key: `${round} ${n}`, value: VALUE });
      }
    }
    await (round % 3 === 1 ? transaction.abort() : transaction.commit());
  } finally {
    await payer.disconnect();
  }
  await using prices = client.topic("prices").producer();
  for (let n = 0; n < 100; n++) {
    await prices.send({ key: `${round + n}`, value: `${round}${VALUE}` });
  }
  const person =
    round % 20 === 1
      ? { key: "ada", value: SECRET }
      : { key: "bob", value: round === 0 ? SECRET : "hello" };
  await client.topic("people").produce(person);
}

/** strace kills a follower when it begins this call for one of its closed segments. */
async function killInEviction(
  tiered: ClusterProcesses,
  [calls, suffix]: readonly [string, string],
): Promise<void> {
  const at = ((await tiered.leader()) + 1) % SERVERS.length;
  const folder = join(tiered.dataDir(at), "logs", "default");
  const closed = readdirSync(folder)
    .filter((name) => name.endsWith(".log"))
    .sort()
    .slice(0, -2);
  const names = suffix.startsWith(".")
    ? closed.map((name) => name.replace(".log", suffix))
    : [suffix];
  const paths = names.flatMap((name) => ["-P", join(folder, name)]);
  const inject = ["-e", `trace=${calls}`, "-e", `inject=${calls}:signal=KILL`];
  const tracer = spawn("strace", ["-f", "-p", String(tiered.server(at).pid), ...paths, ...inject], {
    stdio: "ignore",
  });
  await once(tracer, "close", { signal: AbortSignal.timeout(30_000) });
  assert.equal(await tiered.server(at).ended, "SIGKILL");
  await tiered.run(at);
  tell(`killed at ${calls} of ${suffix}`);
}

async function erase({ tiered, plain }: Stage): Promise<void> {
  for (const cluster of [plain, tiered]) {
    await using operator = new ClusterClient(cluster.addresses.join(), { log: "people" });
    await operator.ask("EraseRecords", { partition: 0, from: 0, to: 1 });
    const { records, incomplete } = await operator.ask("EraseKey", { key: "ada" });
    assert.deepEqual(incomplete, []);
    tell(`erased ${records} records by their key`);
  }
}

async function untilCompacted({ tiered }: Stage): Promise<void> {
  await eventually("half of the prices are compacted", async () => {
    const { count } = await digestBy("grpc", serverOf(tiered, 0), "prices");
    return count < (50 * LOG_BYTES) / ROUND_BYTES;
  });
  tell("the prices are compacted");
}

/** The leader is killed while it waits for a fetch. The others go on without the store. */
async function surviveOutage({ tiered }: Stage, storePid: number): Promise<void> {
  const leader = await tiered.leader();
  await using client = connect(tiered.addresses.join());
  await client.createTopic("news");
  await digestBy("consumer", serverOf(tiered, leader), "people");
  process.kill(storePid, "SIGSTOP");
  await using reader = tiered.only(leader);
  const cold = reader.topic("grpc").read(0);
  assert.equal(await Promise.race([cold, sleep(500)]), undefined);
  await tiered.end(leader, "SIGKILL");
  const next = serverOf(tiered, await tiered.leader());
  await client.topic("news").produce({ value: "the store is down" });
  for (const name of NAMES) assert.equal((await digestBy(name, next, "news")).count, 1);
  await tiered.run(leader);
  process.kill(storePid, "SIGCONT");
  assert.equal((await cold).text(), VALUE);
  tell("election, append, local reads and a start without the store");
}

async function replace({ tiered }: Stage): Promise<void> {
  const at = ((await tiered.leader()) + 1) % SERVERS.length;
  await tiered.end(at, "SIGKILL");
  for (const name of readdirSync(tiered.dataDir(at))) {
    rmSync(join(tiered.dataDir(at), name), { recursive: true });
  }
  await tiered.run(at);
  await eventually(
    "the new server is ready",
    async () => (await fetch(`http://${tiered.addresses[at]}/readyz`)).ok,
  );
  await tiered.untilVoters(SERVERS.length);
  tell(`replaced server ${at}: ${JSON.stringify(await tieringOf(tiered, at))}`);
}

/** Resolves with the number of compared records. */
async function compare({ tiered, plain }: Stage): Promise<number> {
  let records = 0;
  const same = async (name: ReaderName, at: number, topic: string): Promise<void> => {
    const [found, wanted] = await Promise.all([
      // Only the leader answers a Fetch.
      digestBy(name, serverOf(tiered, name === "kafka" ? await tiered.leader() : at), topic),
      digestBy("grpc", serverOf(plain, 0), topic),
    ]);
    assert.deepEqual(found, wanted, `${topic} by ${name} from server ${at}`);
    records += found.count;
  };
  for (const [n, name] of NAMES.entries()) {
    await same(name, n % SERVERS.length, name);
    for (const at of SERVERS) {
      for (const topic of ["payments", "people"]) await same(name, at, topic);
    }
    tell(`${name} agrees`);
  }
  // Rounds of compaction have other times in each cluster, so only the tables are equal.
  const pricesOf = async (cluster: ClusterProcesses, at: number): Promise<unknown> => {
    await using client = cluster.only(at);
    await using table = await client.topic("prices").table({ decode: (record) => record.text() });
    return new Map(table);
  };
  for (const at of SERVERS) assert.deepEqual(await pricesOf(tiered, at), await pricesOf(plain, 0));
  const exported = async ({ addresses }: ClusterProcesses): Promise<string> =>
    (await proglog(addresses.join(), "log", "export", "--topic", "payments")).replaceAll(
      /"timestamp_ms":\d+/g,
      "",
    );
  assert.equal(await exported(tiered), await exported(plain));
  tell(`tables and export agree; ${records} records compared`);
  return records;
}

async function searchErased({ tiered, store }: Stage): Promise<void> {
  const hasSecret = new Map<string, boolean>();
  await eventually("no object has erased text", async () => {
    let isClean = true;
    for await (const { key } of store.list("")) {
      const found = hasSecret.has(key) ? undefined : await store.get(key);
      if (found !== undefined) hasSecret.set(key, (await buffer(found.chunks)).includes(SECRET));
      isClean &&= hasSecret.get(key) === false;
    }
    return isClean;
  });
  const disks = SERVERS.map((at) => tiered.dataDir(at));
  await until(() => spawnSync("grep", ["-rqF", SECRET, ...disks]).status === 1);
  tell(`no erased text on the disks, or in ${hasSecret.size} objects`);
}

async function losePack({ tiered, store }: Stage): Promise<void> {
  const keys: string[] = [];
  for await (const { key } of store.list("packs/")) keys.push(key);
  let lost: { key: string; bytes: Buffer } | undefined;
  // The third round has committed, and each pack has only a part of it.
  for (const key of keys.sort()) {
    const bytes = await buffer((await store.get(key))?.chunks ?? assert.fail());
    if (bytes.includes("2 kafka")) lost = { key, bytes };
    if (lost !== undefined) break;
  }
  assert.ok(lost !== undefined);
  await store.delete([lost.key]);
  // A restart empties the memory.
  await tiered.end(1, "SIGKILL");
  await tiered.run(1);
  await using client = tiered.only(1);
  const isLost = (offset: number): Promise<boolean> =>
    client
      .topic("payments")
      .read(offset)
      .then(
        () => false,
        (error: unknown) => hasCode(error, "DATA_LOSS") || assert.fail(String(error)),
      );
  const offset = 2 * (NAMES.length + 1) + NAMES.indexOf("kafka");
  assert.deepEqual(
    [await isLost(0), await isLost(offset), await isLost(offset + NAMES.length + 1)],
    [false, true, false],
  );
  assert.match(
    await (await fetch(`http://${tiered.addresses[1]}/v1/status`)).text(),
    /cold-records-lost/,
  );
  tell("a deleted pack is DATA_LOSS for its offsets");
  await store.put(lost.key, bodyOf(lost.bytes));
  await eventually("the pack is read again", async () => !(await isLost(offset)));
  await eventually("the warning ends", async () => (await tieringOf(tiered, 1)).lostSegments === 0);
  tell("the pack is back");
}

export const proof: Proof = {
  name: "tiering",
  title: "a log of twenty times the disks, with kills, a replaced server and a lost pack",
  parts: 1,
  run,
  summary: (parts) =>
    `${total(parts, "coldMiB")} MiB cold and ${total(parts, "localMiB")} MiB local on disks of 256 MiB; ` +
    `${total(parts, "records")} records equal to those of a server without tiering`,
};
