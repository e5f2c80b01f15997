import * as path from "node:path";
import { parseAddress, startAgent } from "#agent";
import type { Agent, AgentConfig, AgentOptions } from "#agent";
import { formatAddress, misconfigured, unlessAborted, untilAborted } from "#base";
import type { ProglogError } from "#base";
import type { DevSecurity } from "./certificates/dev-security.ts";
import type { Context } from "./run.ts";
import { addressesOf, sayKafkaAddresses, sayVariables, suggest } from "./serve.ts";
import { version } from "./version.ts";

/** Difference between the ports of one server and those of the next. */
const PORT_STEP = 10;
const PORT_MAX = 65_535;

/** Names of the servers; `at` begins at 0. */
export function devName(at: number): string {
  return `dev-${at + 1}`;
}

/**
 * Runs a cluster in this process until a termination signal arrives. The first server creates it, the others join. Each
 * server has its own directory, and ports that are ten higher than those of the one before.
 */
export async function serveCluster(
  context: Context,
  config: AgentConfig,
  count: number,
  access?: DevSecurity,
): Promise<void> {
  const { signal, terminal } = context;
  // Validate the last server's ports before the first server creates any data.
  shiftedPorts(config, count - 1);
  if (typeof config.kafkaPort === "number") shiftedPort(config.kafkaPort, count - 1);
  const agents: Agent[] = [];
  try {
    for (let at = 0; at < count; at++) {
      const settings = {
        ...nextSettings(context, config, agents),
        ...access?.peers.get(devName(at)),
      };
      agents.push(await startAgent(settings, optionsOf(context, config, devName(at))));
    }
    await untilVoters(agents, signal);
    const [first] = agents as [Agent];
    if (access !== undefined) sayVariables(terminal, first, access);
    announce(context, agents, config);
    if (!isJson(context, config)) suggest(terminal, first, config, access?.curl);
    await untilAborted(signal);
    if (!isJson(context, config)) {
      terminal.say("shutting down: waiting for running calls to finish");
    }
  } finally {
    await Promise.all(agents.map((agent) => agent.close()));
  }
}

function nextSettings(
  { json }: Context,
  config: AgentConfig,
  before: readonly Agent[],
): Partial<AgentConfig> {
  const at = before.length;
  return {
    ...config,
    ...shiftedPorts(config, at),
    kafkaPort: kafkaPortOf(config.kafkaPort, before),
    nodeName: devName(at),
    dataDir: path.join(config.dataDir, devName(at)),
    bootstrap: at === 0,
    startJoinAddrs: before.map(({ gossipAddress }) => gossipAddress),
    ...(json ? { logFormat: "json" as const } : {}),
  };
}

/** Returns the ports and addresses of the server with the index `at`. Throws if a port is out of range. */
function shiftedPorts(config: AgentConfig, at: number): Partial<AgentConfig> {
  const shifted = (given: number): number => shiftedPort(given, at);
  const shiftedOptional = (given: number | "auto"): number | "auto" =>
    given === "auto" ? given : shifted(given);
  const shiftedAddress = (given: string): string => {
    const address = parseAddress(given);
    return address === undefined ? given : formatAddress(address.host, shifted(address.port));
  };
  return {
    bindAddr: shiftedAddress(config.bindAddr),
    rpcPort: shifted(config.rpcPort),
    httpPort: shiftedOptional(config.httpPort),
    healthPort: shiftedOptional(config.healthPort),
    advertiseKafkaAddr: shiftedAddress(config.advertiseKafkaAddr),
    externalPort: shiftedOptional(config.externalPort),
    advertiseExternalAddr: shiftedAddress(config.advertiseExternalAddr),
    kafkaExternalPort: shiftedOptional(config.kafkaExternalPort),
    advertiseKafkaExternalAddr: shiftedAddress(config.advertiseKafkaExternalAddr),
    serfRpcAddr: shiftedAddress(config.serfRpcAddr),
  };
}

/** Returns the port of the server with the index `at`, given the first server's port. */
function shiftedPort(first: number, at: number): number {
  const port = first === 0 ? 0 : first + at * PORT_STEP;
  if (port <= PORT_MAX) return port;
  throw misconfigured(
    `port ${first} is too high for --replicas: ports increase by ${PORT_STEP} per server, so ${devName(at)} ` +
      `would need port ${port}, but the maximum is ${PORT_MAX}. Choose a lower port`,
  );
}

/**
 * Chooses a server's Kafka port, or 0 to disable Kafka. By default, the first server listens on the standard port, and
 * the others use free ports that clients discover through the first server.
 *
 * If the standard port is taken, the first server has no Kafka listener. Kafka is then disabled on the other servers
 * too, because Kafka clients would be unable to write whenever the first server is the leader.
 */
function kafkaPortOf(
  given: AgentConfig["kafkaPort"],
  before: readonly Agent[],
): AgentConfig["kafkaPort"] {
  const [first] = before;
  if (typeof given === "number") return shiftedPort(given, before.length);
  if (first === undefined) return given;
  return first.kafkaAddress === undefined ? 0 : "auto";
}

function optionsOf(context: Context, config: AgentConfig, name: string) {
  const { stderr, signal } = context;
  // Text lines begin with the name of the server. JSON lines are not changed.
  const prefixed: NonNullable<AgentOptions["logs"]> = {
    isTTY: stderr.isTTY === true,
    get writableLength() {
      return stderr.writableLength;
    },
    write: (text, done) => stderr.write(text.replaceAll(/^(?=.)/gm, `${name}  `), done),
  };
  const onFailure = (error: ProglogError): void => context.exit(context.report(error));
  const logs = isJson(context, config) ? stderr : prefixed;
  return { logs, signal, onFailure, version: version() };
}

function isJson({ json }: Context, { logFormat }: AgentConfig): boolean {
  return json || logFormat === "json";
}

/** Resolves when each server knows that all of them are voters. */
async function untilVoters(agents: readonly Agent[], signal: AbortSignal): Promise<void> {
  const isComplete = ({ replica }: Agent): boolean =>
    replica.status.configuration.voters.length >= agents.length && replica.status.leader !== 0;
  const unsubscribe: (() => void)[] = [];
  const complete = new Promise<void>((resolve) => {
    const check = (): void => {
      if (agents.every(isComplete)) resolve();
    };
    for (const { replica } of agents) unsubscribe.push(replica.onChange(check));
    check();
  });
  await unlessAborted(complete, signal).finally(() => unsubscribe.forEach((each) => each()));
}

function announce(context: Context, agents: readonly Agent[], config: AgentConfig): void {
  const { terminal, pid } = context;
  if (isJson(context, config)) {
    const servers = agents.map((agent, at) => ({ name: devName(at), ...addressesOf(agent) }));
    const { dataDir } = config;
    terminal.json({ event: "ready", version: version(), servers, data_dir: dataDir, pid });
    return;
  }
  const all = (of: (agent: Agent) => string | undefined): string => agents.map(of).join(" ");
  const [first] = agents;
  const http =
    first?.httpAddress === undefined ? "" : `http ${all(({ httpAddress }) => httpAddress)}, `;
  const rest = `grpc ${all(({ rpcAddress }) => rpcAddress)}, gossip ${first?.gossipAddress ?? ""}`;
  const where = `${http}${rest}, data ${config.dataDir}, pid ${pid}`;
  const kafkaAddresses = agents.flatMap(({ advertisedKafka }) => advertisedKafka ?? []);
  if (kafkaAddresses.length > 0) sayKafkaAddresses(terminal, kafkaAddresses);
  terminal.line(`proglog ${version()} ready: ${agents.length} servers, ${where}`);
}
