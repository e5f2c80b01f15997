/**
 * The programs in `clients/greedy` print one line for each event: `bytes N` ten times a second, with the size of all
 * values that were acknowledged or received; `assigned` when they have joined their group; and `error TEXT`.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/clients/node/index.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { cleanEnvironment } from "../../support/program.ts";
import { until } from "../../support/until.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { installClient } from "./clients/install.ts";
import type { CommandLine } from "./clients/install.ts";
import { classPath, TOOLS } from "./tools/install.ts";
import { javaArguments, JavaProcess } from "./tools/java.ts";

/** The quota of each part, in bytes per second. */
const RATES = [1_000_000, 200_000];
const MEASURED_S = 60;
const DEVIATION_MAX = 0.2;
const PROGRAMS = join(import.meta.dirname, "clients", "greedy");
const PARTITIONS = 3;

class Greedy implements AsyncDisposable {
  readonly name: string;
  bytes = 0;
  assignments = 0;
  readonly errors: string[] = [];
  readonly #child: ChildProcess;
  readonly #ended: Promise<unknown>;

  constructor(name: string, [program, ...args]: CommandLine) {
    this.name = name;
    const child = spawn(program, args, { env: cleanEnvironment() });
    let said = "";
    child.stderr.on("data", (text: Buffer) => (said = (said + text.toString()).slice(-2_000)));
    createInterface({ input: child.stdout }).on("line", (line) => {
      if (line.startsWith("bytes ")) this.bytes = Number(line.slice("bytes ".length));
      else if (line === "assigned") this.assignments += 1;
      else if (this.errors.length < 3) this.errors.push(line);
    });
    this.#child = child;
    this.#ended = once(child, "close").then(() => this.errors.push(`exited: ${said}`));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#ended;
  }
}

async function createTopics(cluster: ClusterProcesses, backlogBytes: number): Promise<void> {
  await using client = connect(cluster.addresses.join(","));
  for (const name of ["written", "backlog"]) {
    await client.createTopic(name, { partitions: PARTITIONS });
  }
  await using producer = client.topic("backlog", { partition: "all" }).producer();
  const value = Buffer.alloc(1_000);
  for (let at = 0; at < backlogBytes; at += value.length) {
    await producer.send({ key: String(at % 997), value });
  }
  await producer.flush();
}

async function setDefaultQuota(folder: string, servers: string, rate: number): Promise<void> {
  await using tools = new JavaProcess({ classPath: await classPath(TOOLS), main: "Tools", folder });
  const rates = `producer_byte_rate=${rate},consumer_byte_rate=${rate}`;
  const { code, errors } = await tools.ask<{ code: number; errors: string }>({
    tool: "org.apache.kafka.tools.ConfigCommand",
    arguments: [
      ...["--bootstrap-server", servers, "--alter", "--add-config", rates],
      ...["--entity-type", "clients", "--entity-default"],
    ],
  });
  assert.equal(code, 0, errors);
}

async function startClients(folder: string, cluster: ClusterProcesses): Promise<Greedy[]> {
  const [python] = await installClient("confluent");
  const main = join(PROGRAMS, "Greedy.java");
  const node = join(PROGRAMS, "node-greedy.mjs");
  const commands: Readonly<Record<string, CommandLine>> = {
    java: ["java", ...javaArguments({ classPath: await classPath(TOOLS), main, folder })],
    librdkafka: [python, "-B", join(PROGRAMS, "confluent_greedy.py")],
    kafkajs: [process.execPath, node, "kafkajs"],
    proglog: [process.execPath, node, "proglog"],
  };
  return Object.entries(commands).flatMap(([library, command]) => {
    const isOurs = library === "proglog";
    const servers = isOurs ? cluster.addresses.join(",") : cluster.kafkaAddresses;
    return ["produce", "consume", ...(isOurs ? ["produce-calls", "read"] : [])].map((role) => {
      const name = `${library}-${role}`;
      const topic = role.startsWith("produce") ? "written" : "backlog";
      return new Greedy(name, [...command, role, servers, topic, name]);
    });
  });
}

/** Returns each client's rate in percent of its quota. */
async function measure(folder: string, rate: number): Promise<Figures> {
  await using cluster = await ClusterProcesses.start({ folder, hasKafka: true });
  await createTopics(cluster, 2.5 * MEASURED_S * rate);
  await setDefaultQuota(folder, cluster.kafkaAddresses, rate);
  const clients = await startClients(folder, cluster);
  try {
    const silent = (): string[] =>
      clients.filter(({ bytes }) => bytes === 0).map(({ name }) => name);
    await until(
      () => silent().length === 0,
      () => `${silent().join(", ")} did not start`,
    );
    const before = clients.map(({ bytes }) => bytes);
    const beganMs = performance.now();
    const minute = sleep(1_000 * MEASURED_S);
    await sleep((1_000 * MEASURED_S) / 3);
    const leader = await cluster.leader();
    await cluster.end(leader, "SIGKILL");
    await cluster.leader();
    await cluster.run(leader);
    await minute;
    const allowedBytes = (rate * (performance.now() - beganMs)) / 1_000;
    const results = clients.map(({ name, bytes, errors, assignments }, at) => {
      const percent = Math.round((100 * (bytes - (before[at] ?? 0))) / allowedBytes);
      // kafkajs looks for its coordinator only when it joins. So it rejoins after a leader change, also without a quota.
      const joins = name === "kafkajs-consume" ? 2 : 1;
      return { name, percent, errors: [...errors], rebalances: Math.max(0, assignments - joins) };
    });
    const failed = results.filter(
      ({ percent, errors, rebalances }) =>
        Math.abs(percent - 100) > 100 * DEVIATION_MAX || errors.length + rebalances > 0,
    );
    const figures = Object.fromEntries(results.map(({ name, percent }) => [name, percent]));
    assert.equal(failed.length, 0, JSON.stringify({ failed, figures }));
    return figures;
  } finally {
    for (const client of clients) await client[Symbol.asyncDispose]();
  }
}

export const proof: Proof = {
  name: "quotas",
  title:
    "Java, librdkafka, kafkajs and our client keep a quota from `kafka-configs.sh` for a minute, through `kill -9` of the leader",
  parts: RATES.length,
  async run(part) {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      return await measure(folder, RATES[part] ?? assert.fail());
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary(parts) {
    const percents = parts.flatMap((figures) => Object.values(figures));
    return (
      `producers and consumers reached ${Math.min(...percents)} to ${Math.max(...percents)} % of quotas of ` +
      `${RATES.map((rate) => rate / 1_000).join(" and ")} kB/s, with 0 errors, and 0 rebalances except that kafkajs rejoins after the kill`
    );
  },
};
