/**
 * The procedures of the manual and common faults, under applications whose clients have their default settings.
 *
 * Each application has a producer, a consumer group and an admin client. It prints one line for each event:
 * `acknowledged N`, `read N`, `listed` if the admin client has listed its group, and `failed …` for a call that
 * failed. It exits at any error that would need a restart.
 */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/clients/node/index.ts";
import { cleanEnvironment } from "../../support/program.ts";
import { until } from "../../support/until.ts";
import { proglog } from "../support/agent.ts";
import { ClusterProcesses, OWN_PORT } from "../support/cluster.ts";
import { Network } from "../support/netns.ts";
import { installRelease, PRESENT, replaceAll } from "../upgrade/upgrade.ts";
import { type CommandLine, installService, type ServiceName } from "./clients/install.ts";

const CLIENTS: readonly ServiceName[] = ["java", "confluent", "kafkajs", "proglog"];
/** With these records, a new server catches up for about ten seconds. */
const BALLAST = { count: 36, bytes: 500_000, flags: ["--catch-up-bytes-per-second", "1MiB"] };
/** More than a client has in flight. */
const PROGRESS_RECORDS = 20;
const LOOK_MS = 200;
const READY_MS_MAX = 120_000;

class Service implements AsyncDisposable {
  readonly name: ServiceName;
  readonly acknowledged = new Set<string>();
  readonly read = new Set<string>();
  readonly failures: string[] = [];
  #listings = 0;
  #stderr = "";
  readonly #child: ChildProcess;

  constructor(name: ServiceName, [program, ...args]: CommandLine, servers: string) {
    const child = spawn(program, [...args, servers, name], { env: cleanEnvironment() });
    this.name = name;
    this.#child = child;
    child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.#stderr = (this.#stderr + text).slice(-3_000);
    });
    createInterface({ input: child.stdout }).on("line", (line) => {
      const [event, number = ""] = line.split(" ");
      if (event === "acknowledged") this.acknowledged.add(number);
      else if (event === "read") this.read.add(number);
      else if (event === "listed") this.#listings += 1;
      else this.failures.push(line);
    });
  }

  /** Resolves when all three clients have worked again, and the group has read all that was acknowledged by then. */
  async progress(): Promise<void> {
    const records = this.acknowledged.size + PROGRESS_RECORDS;
    // One call may have begun earlier.
    const listings = this.#listings + 2;
    await this.#until("appends nothing", () => this.acknowledged.size >= records);
    const acknowledged = [...this.acknowledged];
    await this.#until("lacks records", () => acknowledged.every((each) => this.read.has(each)));
    await this.#until("lists no groups", () => this.#listings >= listings);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#hasExited) return;
    this.#child.kill("SIGKILL");
    await once(this.#child, "exit");
  }

  get #hasExited(): boolean {
    return (this.#child.exitCode ?? this.#child.signalCode) !== null;
  }

  async #until(problem: string, holds: () => boolean): Promise<void> {
    const details = (): string => [...this.failures.slice(-3), this.#stderr].join("\n");
    await until(
      () => this.#hasExited || holds(),
      () => `${this.name} ${problem}: ${details()}`,
    );
    assert.ok(!this.#hasExited, `${this.name} has exited: ${details()}`);
  }
}

interface Scene {
  readonly folder: string;
  readonly network: Network;
  readonly cluster: ClusterProcesses;
  readonly progress: () => Promise<unknown>;
}

const followerOf = async (cluster: ClusterProcesses): Promise<number> =>
  ((await cluster.leader()) + 1) % cluster.count;

async function replace({ cluster, progress }: Scene, at: number): Promise<void> {
  await cluster.end(at, "SIGKILL");
  cluster.wipe(at);
  const state = { isReady: false };
  const replacing = cluster
    .run(at)
    .then(() => untilReadiness(cluster, at, true))
    .then(() => cluster.untilVoters(3))
    .finally(() => (state.isReady = true));
  const checking = async (): Promise<void> => {
    while (!state.isReady) await progress();
  };
  await Promise.all([replacing, checking()]);
}

async function untilReadiness(cluster: ClusterProcesses, at: number, is: boolean): Promise<void> {
  const url = `http://${cluster.addresses[at] ?? ""}/readyz`;
  const problem = `server ${at} is ${is ? "not" : "still"} ready`;
  await until(
    async () => (await fetch(url)).ok === is,
    problem,
    READY_MS_MAX,
    () => sleep(LOOK_MS),
  );
}

const STEPS = {
  /** The cluster begins with the last release, so this comes first. */
  upgrade: ({ cluster, progress }: Scene) => replaceAll(cluster, PRESENT, progress),
  "replace a follower": async (scene: Scene) => replace(scene, await followerOf(scene.cluster)),
  "replace the leader": async (scene: Scene) => replace(scene, await scene.cluster.leader()),
  async "grow and shrink"({ folder, network, cluster, progress }: Scene) {
    const address = cluster.addresses.join();
    cluster.addPlace(folder, network.hosts[3] ?? assert.fail());
    await cluster.run(3);
    await untilReadiness(cluster, 3, true);
    await cluster.untilVoters(4);
    await proglog(address, "cluster", "transfer-leader", "--to", "server-3");
    await progress();
    await proglog(address, "cluster", "remove", "server-3");
    await cluster.removePlace();
  },
  async "a dead follower, then a dead leader"({ cluster, progress }: Scene) {
    for (const choose of [followerOf, () => cluster.leader()]) {
      const at = await choose(cluster);
      await cluster.end(at, "SIGKILL");
      await progress();
      await cluster.run(at);
      await untilReadiness(cluster, at, true);
    }
  },
  async "a cut-off follower, then a cut-off leader"({ network, cluster, progress }: Scene) {
    for (const choose of [followerOf, () => cluster.leader()]) {
      const at = await choose(cluster);
      for (const other of cluster.addresses.keys()) if (other !== at) network.cut(at, other);
      await untilReadiness(cluster, at, false);
      await progress();
      network.heal();
      await untilReadiness(cluster, at, true);
    }
  },
  async "a follower that cannot connect to the leader"({ network, cluster, progress }: Scene) {
    const at = await followerOf(cluster);
    network.block(at, await cluster.leader(), OWN_PORT);
    await untilReadiness(cluster, at, false);
    await progress();
    network.heal();
  },
} as const;

export type RunbookStep = keyof typeof STEPS;
export const ALL_STEPS = Object.keys(STEPS) as RunbookStep[];

export interface RunbookFigures {
  readonly acknowledged: number;
  readonly failedCalls: number;
}

/** Requires `networkNamespaces()`. */
export async function followRunbooks(
  folder: string,
  steps: readonly RunbookStep[],
): Promise<RunbookFigures> {
  const commands = await Promise.all(CLIENTS.map(installService));
  using network = new Network(4);
  const released = join(folder, "release");
  mkdirSync(released);
  const { main } = steps.includes("upgrade") ? installRelease(released) : PRESENT;
  const options = { folder, network, main, hasKafka: true, flags: BALLAST.flags };
  await using cluster = await ClusterProcesses.start(options);
  await using client = connect(cluster.addresses.join());
  for (let at = 0; at < BALLAST.count; at++) {
    await client.produce({ value: randomBytes(BALLAST.bytes) });
  }
  for (const name of CLIENTS) await client.createTopic(name, { partitions: 3 });

  const services = CLIENTS.map((name, at) => {
    const servers = name === "proglog" ? cluster.addresses.join() : cluster.kafkaAddresses;
    return new Service(name, commands[at] ?? assert.fail(), servers);
  });
  try {
    const progress = (): Promise<unknown> => Promise.all(services.map((each) => each.progress()));
    await progress();
    for (const step of steps) {
      await STEPS[step]({ folder, network, cluster, progress })
        .then(progress)
        .catch((cause: unknown) => {
          throw new Error(`at the step "${step}": ${String(cause)}`, { cause });
        });
    }
  } finally {
    await Promise.all(services.map((service) => service[Symbol.asyncDispose]()));
  }

  for (const { name, acknowledged } of services) {
    const missing = new Set(acknowledged);
    const topic = client.topic(name, { partition: "all" });
    for await (const record of topic.records({ from: "start", consistency: "linearizable" })) {
      missing.delete(record.text());
    }
    assert.deepEqual([...missing], [], `the log lacks records of ${name}`);
  }
  return {
    acknowledged: services.reduce((sum, each) => sum + each.acknowledged.size, 0),
    failedCalls: services.reduce((sum, each) => sum + each.failures.length, 0),
  };
}
