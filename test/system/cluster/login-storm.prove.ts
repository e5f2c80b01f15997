import assert from "node:assert/strict";
import { fork } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { connect as connectTcp } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { keyOf } from "../../../src/agent/config/settings.ts";
import type { AgentConfig } from "../../../src/agent/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import { userLine } from "../../../src/server/auth/index.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { TestCluster } from "../../support/cluster.ts";
import { clusterCredentials } from "../../support/cluster-credentials.ts";
import type { ClusterCredentials } from "../../support/cluster-credentials.ts";
import { AgentProcess } from "../support/agent.ts";
import { freePort } from "../support/ports.ts";
import type { Storm, StormResult } from "./login-storm-clients.ts";

const CLIENTS = 5_000;
const SILENT_SOCKETS = 100;
const LIMIT_MIB = 1_024;
const LOGIN = { user: "root", password: "a password" };
/** Below the election timeout, so that a longer pause would have been noticed as an election too. */
const TURN_MS_MAX = 200;
const APPEND_MS_MAX = 2_000;
const FREEZE_MS = 1_000;
const LOOK_MS = 20;
const PATIENCE_MS = 60_000;

/** Runs in each server, and prints the main thread's CPU time for each long event loop turn. */
const TURN_WATCH = `
const { readFileSync } = require("node:fs");
const cpuMs = () => parseInt(readFileSync("/proc/thread-self/schedstat", "latin1")) / 1e6;
let last = cpuMs();
if (require("node:worker_threads").isMainThread) setInterval(() => {
  const now = cpuMs();
  if (now - last > 10) process.stderr.write("turn " + Math.round(now - last) + " ms\\n");
  last = now;
}, 4).unref();
`;

export const proof: Proof = {
  name: "login-storm",
  title: `${CLIENTS} clients with TLS and SCRAM connect to a leader with 1 GiB at once, twice, beside ${SILENT_SOCKETS} silent sockets. In the second part their process freezes repeatedly, so that their messages arrive in bursts (on a machine with nothing else to do)`,
  parts: 2,
  async run(part) {
    const figures = await loginStorm({ freezes: part === 1 });
    const told = JSON.stringify(figures);
    assert.equal(figures["served"], 2 * CLIENTS, told);
    assert.equal(figures["failedAttempts"], 0, told);
    assert.equal(figures["elections"], 0, told);
    assert.ok(Number(figures["turnMsMax"]) <= TURN_MS_MAX, told);
    assert.ok(Number(figures["appendMsMax"]) <= APPEND_MS_MAX, told);
    assert.ok(Number(figures["memoryMiB"]) <= LIMIT_MIB, told);
    return figures;
  },
  summary(parts) {
    const of = (name: string): string => parts.map((figures) => figures[name]).join(" and ");
    return `all were served at their first attempt, within ${of("stormMsMax")} ms, and without an election; the longest turn took ${of("turnMsMax")} ms of CPU time, the slowest append ${of("appendMsMax")} ms, and the leader had ${of("memoryMiB")} MiB`;
  },
};

interface Server {
  readonly name: string;
  readonly agent: AgentProcess;
  readonly kafkaPort: number;
  readonly healthPort: number;
}

/** `main` is the compiled command line of another version, for comparison. */
export async function loginStorm(options: { freezes: boolean; main?: string }): Promise<Figures> {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
  const credentials = await clusterCredentials(3);
  const servers: Server[] = [];
  const clients = fork(join(import.meta.dirname, "login-storm-clients.ts"));
  try {
    await startServers(servers, folder, credentials, options.main);
    const addresses = await Promise.all(servers.map(({ agent }) => agent.ready));
    await using client = connect(addresses.join(","), { tls: credentials.root });
    const endMs = performance.now() + PATIENCE_MS;
    let leader: Server | undefined;
    while (leader === undefined) {
      assert.ok(performance.now() < endMs, "the cluster has three voters");
      await sleep(LOOK_MS);
      const voters = (await client.servers()).servers.filter(({ role }) => role === "voter");
      const name = voters.find(({ isLeader }) => isLeader)?.id;
      if (voters.length === 3) leader = servers.find((server) => server.name === name);
    }
    await client.produce({ value: "before" });
    const termBefore = await highestTerm(servers);
    const outputBefore = leader.agent.stderr.length;

    const { kafkaPort } = leader;
    const storm = { ...LOGIN, address: `127.0.0.1:${kafkaPort}`, ca: credentials.root.ca };
    const figures = { served: 0, failedAttempts: 0, stormMsMax: 0, appends: 0, appendMsMax: 0 };
    for (let round = 0; round < 2; round++) {
      const silent = Array.from({ length: SILENT_SOCKETS }, () =>
        connectTcp(kafkaPort, "127.0.0.1").on("error", () => undefined),
      );
      await Promise.all(silent.map((socket) => once(socket, "connect")));
      const startMs = performance.now();
      const done = new AbortController();
      const stormed = runStorm(clients, { ...storm, count: CLIENTS }, options.freezes);
      void stormed.then(() => done.abort());
      while (!done.signal.aborted) {
        const sentMs = performance.now();
        await client.produce({ value: "meanwhile" });
        figures.appendMsMax = Math.max(figures.appendMsMax, Math.round(performance.now() - sentMs));
        figures.appends += 1;
        await sleep(LOOK_MS);
      }
      const { served, failedAttempts } = await stormed;
      figures.served += served;
      figures.failedAttempts += failedAttempts;
      figures.stormMsMax = Math.max(figures.stormMsMax, Math.round(performance.now() - startMs));
      for (const socket of silent) socket.destroy();
    }
    const turns = leader.agent.stderr.slice(outputBefore).matchAll(/^turn (\d+) ms$/gm);
    const status = readFileSync(`/proc/${leader.agent.pid ?? 0}/status`, "latin1");
    return {
      ...figures,
      turnMsMax: Math.max(0, ...Array.from(turns, ([, ms]) => Number(ms))),
      memoryMiB: Math.round(Number(/VmHWM:\s*(\d+)/.exec(status)?.[1]) / 1_024),
      elections: (await highestTerm(servers)) - termBefore,
    };
  } finally {
    clients.kill("SIGKILL");
    await Promise.all(servers.map(({ agent }) => agent[Symbol.asyncDispose]()));
    credentials.remove();
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  }
}

async function startServers(
  servers: Server[],
  folder: string,
  credentials: ClusterCredentials,
  main: string | undefined,
): Promise<void> {
  const kafkaUsersFile = join(folder, "users");
  writeFileSync(kafkaUsersFile, await userLine(LOGIN.user, LOGIN.password));
  const preload = join(folder, "turn-watch.cjs");
  writeFileSync(preload, TURN_WATCH);
  const seed = `127.0.0.1:${await freePort()}`;
  for (let at = 0; at < 3; at++) {
    const name = TestCluster.nameOf(at);
    const ports = { kafkaPort: await freePort(), healthPort: await freePort() };
    const settings = { ...credentials.settingsFor(at), ...ports, nodeName: name, kafkaUsersFile };
    const flags = Object.entries(settings)
      .filter(([, value]) => value !== false)
      .flatMap(([setting, value]) => [`--${keyOf(setting as keyof AgentConfig)}`, String(value)]);
    flags.push("--memory-limit", `${LIMIT_MIB}MiB`);
    flags.push(...(at === 0 ? ["--bootstrap"] : ["--start-join-addrs", seed]));
    const agent = new AgentProcess({
      dataDir: join(folder, name),
      ...(at === 0 && { bindAddr: seed }),
      flags,
      main,
      env: { NODE_OPTIONS: `--require ${preload}` },
    });
    servers.push({ name, agent, ...ports });
    await agent.ready;
  }
}

async function runStorm(
  clients: ChildProcess,
  storm: Storm,
  freezes: boolean,
): Promise<StormResult> {
  let isFrozen = false;
  const toggle = (): void => void clients.kill((isFrozen = !isFrozen) ? "SIGSTOP" : "SIGCONT");
  const timer = freezes ? setInterval(toggle, FREEZE_MS) : undefined;
  clients.send(storm);
  const [result] = (await once(clients, "message")) as [StormResult];
  clearInterval(timer);
  clients.kill("SIGCONT");
  return result;
}

async function highestTerm(servers: readonly Server[]): Promise<number> {
  const terms = servers.map(async ({ healthPort }) => {
    const text = await (await fetch(`http://127.0.0.1:${healthPort}/metrics`)).text();
    return Number(/^proglog_term (\d+)$/m.exec(text)?.[1]);
  });
  return Math.max(...(await Promise.all(terms)));
}
