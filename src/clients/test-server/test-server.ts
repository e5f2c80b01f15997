import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type Agent, type AgentConfig, startAgent } from "#agent";
import { misconfigured, unknownOptions } from "#base";
import {
  type Client,
  connect,
  type ConnectOptions,
  type WholeTopicClient,
  type WholeTopicConnectOptions,
} from "#clients/node";
import { kafkaListenerOf } from "./kafka-listener.ts";
import { checkTopics, createTopics, type TestTopic } from "./topics.ts";

export type { TestTopic };

export interface TestServerOptions {
  /** Topics that exist at the start. A name alone means one partition and no settings. */
  readonly topics?: readonly (string | TestTopic)[] | undefined;
  /** The port for Kafka's clients. Default: a free one. */
  readonly kafkaPort?: number | undefined;
  /**
   * Opens Kafka's port and the schema registry, and nothing else, beyond loopback, for clients in containers.
   * `"0.0.0.0"` listens on all interfaces and advertises an address of this machine. A name is
   * advertised, with the same listening. Another IP address is used for both.
   */
  readonly host?: string | undefined;
  /** Settings of the agent (see `proglog/agent`), which replace the defaults for tests. */
  readonly settings?: Partial<AgentConfig> | undefined;
  /** A data directory that is not deleted at the end, for tests of restarts. */
  readonly dataDir?: string | undefined;
}

const OPTIONS: Readonly<Record<keyof TestServerOptions, true>> = {
  topics: true,
  kafkaPort: true,
  host: true,
  settings: true,
  dataDir: true,
};

/** A server in this process, closed by `await using` or `close`. */
export interface TestServer extends AsyncDisposable {
  /** The gRPC address, for `connect` of `proglog`. */
  readonly address: string;
  /** The HTTP address, for `connect` of `proglog/browser`. */
  readonly httpUrl: string;
  /** The console, to look at the records of a test in a browser. */
  readonly consoleUrl: string;
  /** The address for Kafka's clients, as in `new Kafka({ brokers: [server.kafka] })`. */
  readonly kafka: string;
  /** The URL for clients of Confluent's schema registry: `httpUrl`, or with `host` a port of its own. */
  readonly schemaRegistry: string;
  readonly agent: Agent;
  /** Like `client()`, and `topic(name)` means all partitions of the topic. */
  client(options: WholeTopicConnectOptions): WholeTopicClient;
  /** Opens a client of this server. The server closes it. */
  client(options?: ConnectOptions): Client;
  close(): Promise<void>;
}

/**
 * Resolves when the server is ready. Rejects with the errors of `startAgent`, or with
 * `INVALID_ARGUMENT` for a topic, and then leaves nothing behind.
 */
export async function startTestServer(options: TestServerOptions = {}): Promise<TestServer> {
  const { settings, dataDir, kafkaPort, host } = options;
  // Only a warning, because earlier releases ignored unknown options.
  const problem = unknownOptions("startTestServer()", options, OPTIONS);
  if (problem !== undefined) process.emitWarning(problem, "ProglogWarning");
  const topics = checkTopics(options.topics ?? []);
  if (topics.length > 0 && settings?.bootstrap === false) {
    throw misconfigured(
      '"topics" needs a server that creates its own cluster: remove "bootstrap" from the settings',
    );
  }
  const kafkaListener = host === undefined ? undefined : kafkaListenerOf(host);
  const directory = dataDir ?? (await mkdtemp(join(tmpdir(), "proglog-test-")));
  const removeData = async (): Promise<void> => {
    if (dataDir === undefined) await rm(directory, { recursive: true, force: true });
  };
  let agent: Agent | undefined;
  try {
    const config: Partial<AgentConfig> = {
      dataDir: directory,
      bindAddr: "127.0.0.1:0",
      rpcPort: 0,
      httpPort: "auto",
      console: true,
      // To the agent 0 means no port, and to `listen` a free one.
      kafkaPort: kafkaPort === undefined || kafkaPort === 0 ? "auto" : kafkaPort,
      kafkaCreateTopics: true,
      kafkaGroupDelay: 0,
      kafkaSessionTimeoutMin: 100,
      // Flink's sink asks for an hour.
      kafkaTransactionTimeoutMax: 3_600_000,
      // With the default of 10 s, a test that waits for a round exceeds the timeout of most runners.
      compactionInterval: 250,
      bootstrap: true,
      fsync: "relaxed",
      ...settings,
    };
    agent = await startAgent(config, { kafkaListener, registryListener: kafkaListener });
    await createTopics(agent, topics);
    return runningServer(agent, removeData);
  } catch (error) {
    await agent?.close().catch(() => undefined);
    await removeData();
    throw error;
  }
}

function runningServer(agent: Agent, removeData: () => Promise<void>): TestServer {
  const clients = new Set<Client>();
  const client = (options: ConnectOptions = {}): Client => {
    const opened = connect(agent.rpcAddress, options);
    clients.add(opened);
    return opened;
  };
  const closeAll = async (): Promise<void> => {
    for (const each of clients) await each.close();
    await agent.close().finally(removeData);
  };
  let closing: Promise<void> | undefined;
  const close = (): Promise<void> => (closing ??= closeAll());
  return {
    agent,
    address: agent.rpcAddress,
    httpUrl: `http://${agent.httpAddress ?? agent.rpcAddress}`,
    schemaRegistry: `http://${agent.registryAddress ?? agent.httpAddress ?? agent.rpcAddress}`,
    consoleUrl: agent.consoleUrl ?? "",
    kafka: agent.kafkaAddress ?? "",
    client,
    close,
    [Symbol.asyncDispose]: close,
  };
}
