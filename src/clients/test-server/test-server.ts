import { types } from "node:util";
import type { Agent, AgentConfig } from "#agent";
import {
  foregroundClock,
  invalid,
  linkTestServer,
  misconfigured,
  ProglogError,
  TEST_SEAM,
  unknownOptions,
  withDefaults,
} from "#base";
import {
  type Client,
  connect,
  type ConnectOptions,
  type ReadRecord,
  type WholeTopicClient,
  type WholeTopicConnectOptions,
} from "#clients/node";
import { clear } from "./clear.ts";
import { installFakeDate } from "./fake-date.ts";
import { kafkaListenerOf } from "./kafka-listener.ts";
import * as limits from "./limits.ts";
import { ServerLink } from "./link.ts";
import { awaitRecords } from "./records.ts";
import { Replicas, type ReplicasOptions } from "./replicas.ts";
import { checkTopics, type TestTopic } from "./topics.ts";
import { Waits, type WaitsOptions } from "./waits.ts";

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
  /** With 3, a cluster runs in this process, for `failover`. Default: 1. */
  readonly replicas?: 1 | 3 | undefined;
  /**
   * `idle` and `advance` reject if a Kafka consumer or a table does not finish, or if an assertion fails in the
   * handler of a worker, and `advance` never overtakes a handler. Recommended. Default: false.
   */
  readonly strict?: boolean | undefined;
  /** The server's time at its start and after `reset`. Default: the real time. */
  readonly now?: Date | undefined;
  /** Makes the global `Date` follow the server's time until `close`. Default: false. */
  readonly fakeDate?: boolean | undefined;
}

/** Only proglog's own tests can pass these. */
export interface InternalOptions extends TestServerOptions {
  readonly [TEST_SEAM]?: { readonly interceptsKafka: boolean };
}

export interface IdleOptions {
  /** How long to wait for workers; in `advance`, at each point of time. Default: 10 s. */
  readonly timeoutMs?: number | undefined;
}

export interface TestRecordsOptions {
  /** Waits until the topic has at least this many records. Default: 0. */
  readonly count?: number | undefined;
  /** How long to wait for them. Default: 10 s. */
  readonly timeoutMs?: number | undefined;
}

const OPTIONS: Readonly<Record<keyof TestServerOptions, true>> = {
  topics: true,
  kafkaPort: true,
  host: true,
  settings: true,
  dataDir: true,
  replicas: true,
  strict: true,
  now: true,
  fakeDate: true,
};

/** A server in this process, closed by `await using` or `close`. */
export interface TestServer extends AsyncDisposable {
  /** The gRPC address, for `connect` of `proglog`. With replicas, those of all, separated by commas. */
  readonly address: string;
  /** The HTTP address, for `connect` of `proglog/browser`. */
  readonly httpUrl: string;
  /** The console, to look at the records of a test in a browser. */
  readonly consoleUrl: string;
  /** The address for Kafka's clients, as in `new Kafka({ brokers: [server.kafka] })`. */
  readonly kafka: string;
  /** The URL for clients of Confluent's schema registry: `httpUrl`, or with `host` a port of its own. */
  readonly schemaRegistry: string;
  /** With replicas, the agent that leads. `reset` and `failover` replace it. */
  readonly agent: Agent;
  /** Like `client()`, and `topic(name)` means all partitions of the topic. */
  client(options: WholeTopicConnectOptions): WholeTopicClient;
  /** Opens a client of this server. The server closes it. */
  client(options?: ConnectOptions): Client;
  /**
   * Moves the server's time forward. Resolves when all that became due has happened, in the order of its times:
   * delays, schedules, retries, windows of `dedupeId` and retention. Connected workers finish what is due before
   * the time moves on. Rejects like `idle`.
   */
  advance(ms: number, options?: IdleOptions): Promise<void>;
  /**
   * Resolves when workers, Kafka consumer groups and tables have finished all records that do not wait for a later
   * time. After the time limit, it rejects with `DEADLINE_EXCEEDED`, and names what is still running.
   */
  idle(options?: IdleOptions): Promise<void>;
  /** The server's time, in milliseconds since 1970. */
  now(): number;
  /**
   * The records of a topic, ordered by partition and offset. If there are fewer than `count` after the time limit, it
   * rejects with `DEADLINE_EXCEEDED`, and shows them.
   */
  records(topic: string, options?: TestRecordsOptions): Promise<ReadRecord[]>;
  /**
   * Deletes records, delayed records, retries, dead letters and windows of `dedupeId` under a running application.
   * Connections, topics, group members, producers, schemas and schedules remain. Offsets and the time do not go back.
   */
  clear(): Promise<void>;
  /**
   * Gives the state and the time of a new server with the same options, on the same ports. The clients, producers
   * and workers of this process keep working. Rejects with `CONFIGURATION` if there is a `dataDir` or an archive.
   */
  reset(): Promise<void>;
  /**
   * Ends the leader as a crash would. Resolves when another replica leads, and the former leader is back as a
   * follower. Rejects with `CONFIGURATION` without `replicas: 3`.
   */
  failover(): Promise<void>;
  close(): Promise<void>;
}

/**
 * Resolves when the server is ready. Rejects with the errors of `startAgent`, or with
 * `INVALID_ARGUMENT` for a topic, and then leaves nothing behind.
 */
export async function startTestServer(options: TestServerOptions = {}): Promise<TestServer> {
  const { settings, dataDir, kafkaPort, host, replicas: count = 1 } = options;
  // Only a warning, because earlier releases ignored unknown options.
  const problem = unknownOptions("startTestServer()", options, OPTIONS);
  if (problem !== undefined) process.emitWarning(problem, "ProglogWarning");
  const topics = checkTopics(options.topics ?? []);
  if (topics.length > 0 && settings?.bootstrap === false) {
    throw misconfigured(
      '"topics" needs a server that creates its own cluster: remove "bootstrap" from the settings',
    );
  }
  checkReplicas(count, settings);
  const { strict = false, fakeDate = false, now } = options;
  for (const [name, value] of Object.entries({ strict, fakeDate })) {
    if (typeof value !== "boolean")
      throw invalid(`"${name}" must be true or false, not ${JSON.stringify(value)}`);
  }
  if (now !== undefined && !(types.isDate(now) && now.getTime() >= 0)) {
    throw invalid(`"now" must be a valid Date from 1970 on, not ${String(now)}`);
  }
  const defaults: Partial<AgentConfig> = {
    ...(dataDir !== undefined && { dataDir }),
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
  };
  const config = withDefaults(defaults, settings);
  const listener = host === undefined ? undefined : kafkaListenerOf(host);
  const { interceptsKafka = true } = (options as InternalOptions)[TEST_SEAM] ?? {};
  const planned = {
    count,
    config,
    listener,
    topics,
    startMs: now?.getTime(),
    interceptsKafka,
    strict,
    fakeDate,
  };
  const replicas = new Replicas(planned);
  try {
    await replicas.start();
    return runningServer(replicas, planned);
  } catch (error) {
    await replicas.close().catch(() => undefined);
    throw error;
  }
}

function checkReplicas(count: unknown, settings: Partial<AgentConfig> = {}): void {
  if (count === 1) return;
  if (count !== 3) throw invalid(`"replicas" must be 1 or 3, not ${JSON.stringify(count)}`);
  if ((settings.kafkaExternalPort ?? 0) !== 0) {
    throw misconfigured(
      '"kafkaExternalPort" needs an address for each replica, and the settings have one: remove it, or "replicas"',
    );
  }
  const { bootstrap = true, bootstrapExpect = 0, startJoinAddrs = [] } = settings;
  if (bootstrap && bootstrapExpect === 0 && startJoinAddrs.length === 0) return;
  throw misconfigured(
    '"replicas" creates its own cluster: remove "bootstrap", "bootstrapExpect" and "startJoinAddrs" from the settings',
  );
}

function runningServer(replicas: Replicas, planned: ReplicasOptions & WaitsOptions): TestServer {
  const { count, config, fakeDate } = planned;
  const now = (): number => replicas.clock.now();
  const restoreDate = fakeDate ? installFakeDate(now) : undefined;
  const { agents } = replicas;
  const first = agents[0] as Agent;
  const address = agents.map(({ rpcAddress }) => rpcAddress).join(",");
  const link = new ServerLink();
  if (fakeDate) link.fakeNow = now;
  const unlink = linkTestServer(
    link,
    agents.flatMap((each) =>
      [each.rpcAddress, each.httpAddress ?? [], each.externalAddress ?? []].flat(),
    ),
  );
  const closed = new AbortController();
  const waits = new Waits(replicas, link, closed.signal, planned);
  const clients = new Set<Client>();
  const client = (options: ConnectOptions = {}): Client => {
    const opened = connect(address, options);
    clients.add(opened);
    return opened;
  };
  let reader: WholeTopicClient | undefined;

  /** Each of these changes needs the agents or the time for itself, so they run in the order of their calls. */
  let last: Promise<unknown> = Promise.resolve();
  const inOrder = (change: () => Promise<void>): Promise<void> => {
    const result = last.then(() => closed.signal.throwIfAborted()).then(change);
    last = result.catch(() => undefined);
    return result;
  };
  const reset = async (): Promise<void> => {
    if (config.dataDir !== undefined || config.archive) {
      throw misconfigured(
        'reset() deletes all data, so it refuses a server with "dataDir" or "archive": remove that option',
      );
    }
    const workers = [...link.workers];
    for (const worker of workers) worker.suspend();
    try {
      await replicas.reset();
    } finally {
      link.noteReset();
      waits.forgetHandlers();
      for (const worker of workers) worker.resume();
    }
    // A group that begins at the end must exist before the test produces.
    if (workers.length > 0) await waits.workersStarted();
  };
  const failover = async (): Promise<void> => {
    if (count === 1) throw misconfigured("failover() needs startTestServer({ replicas: 3 })");
    await replicas.failover();
  };
  const closeAll = async (): Promise<void> => {
    closed.abort(new ProglogError("CLOSED", "the test server is closed"));
    await last;
    for (const each of clients) await closeClient(each, link);
    await reader?.close();
    await replicas.close().finally(unlink);
  };
  let closing: Promise<void> | undefined;
  const close = (): Promise<void> => (closing ??= closeAll().finally(restoreDate));
  return {
    get agent() {
      return replicas.leader?.agent ?? replicas.agents[0] ?? first;
    },
    address,
    httpUrl: `http://${first.httpAddress ?? first.rpcAddress}`,
    schemaRegistry: `http://${first.registryAddress ?? first.httpAddress ?? first.rpcAddress}`,
    consoleUrl: first.consoleUrl ?? "",
    kafka: first.kafkaAddress ?? "",
    client,
    advance: async (ms, options) => {
      checkMs("the time of advance()", ms, limits.advanceMsMax);
      const timeoutMs = timeoutOf("advance()", options);
      await inOrder(() => waits.advance(ms, timeoutMs));
    },
    idle: async (options) => {
      const timeoutMs = timeoutOf("idle()", options);
      await last;
      await waits.idle(timeoutMs);
    },
    now,
    records: async (topic, options) => {
      const timeoutMs = timeoutOf("records()", options, { count: true });
      await last;
      closed.signal.throwIfAborted();
      reader ??= connect(address, { partition: "all" });
      return awaitRecords(replicas, reader.topic(topic), {
        count: options?.count ?? 0,
        timeoutMs,
        signal: closed.signal,
      });
    },
    clear: () => inOrder(() => clear(replicas, link, waits)),
    reset: () => inOrder(reset),
    failover: () => inOrder(failover),
    close,
    [Symbol.asyncDispose]: close,
  };
}

/** A client alone would wait for a hung handler longer than test runners wait for a hook. */
async function closeClient(client: Client, { workers }: ServerLink): Promise<void> {
  const cancel = foregroundClock.after(limits.closeHandlersWaitMs, () => {
    for (const worker of workers) if (worker.isClosing()) worker.suspend();
  });
  await client.close().finally(cancel);
}

function timeoutOf(
  call: string,
  options: IdleOptions = {},
  others: Readonly<Record<string, true>> = {},
): number {
  if (typeof options !== "object")
    throw invalid(`the options of ${call} must be an object, such as { timeoutMs: 1000 }`);
  const problem = unknownOptions(call, options, { timeoutMs: true, ...others });
  if (problem !== undefined) throw invalid(problem);
  const { timeoutMs = limits.idleTimeoutMs } = options;
  checkMs("timeoutMs", timeoutMs, Infinity);
  return timeoutMs;
}

function checkMs(name: string, ms: unknown, max: number): void {
  if (typeof ms === "number" && ms >= 0 && ms <= max) return;
  throw invalid(`${name} must be a number of milliseconds from 0 to ${max}, not ${String(ms)}`);
}
