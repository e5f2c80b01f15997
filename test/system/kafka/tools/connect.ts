/** Kafka Connect copies a file to another one through a topic, while workers and servers are killed. */
import assert from "node:assert/strict";
import { appendFileSync, mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect } from "../../../../src/clients/node/index.ts";
import { ClusterProcesses } from "../../support/cluster.ts";
import {
  COMPACTION_FLAGS,
  compactNow,
  FREQUENT_ROUNDS,
  untilCompacted,
} from "../../support/compaction.ts";
import { freePort } from "../../support/ports.ts";
import { classPath, CONNECT } from "./install.ts";
import { JavaProcess, withOutput } from "./java.ts";
import { until } from "./until.ts";

const HOST = "127.0.0.1";
const LINES_PER_STEP = 500;
const CONFIGS = "connect-configs";
const OFFSETS = "connect-offsets";
const STATUS = "connect-status";
const CONNECTORS = ["reader", "writer"] as const;
type ConnectorName = (typeof CONNECTORS)[number];

export interface CopiedLines {
  readonly kills: number;
  readonly lines: number;
  /** The offsets that the first round removed. */
  readonly removed: number;
}

interface Worker extends AsyncDisposable {
  /** As in the status of tasks. */
  readonly id: string;
  readonly process: JavaProcess;
}

interface Status {
  readonly connector: { readonly state: string };
  readonly tasks: readonly { readonly state: string; readonly worker_id: string }[];
}

interface Offsets {
  readonly offsets: readonly {
    readonly offset: { readonly position?: number; readonly kafka_offset?: number };
  }[];
}

/**
 * In each round, the worker that writes the file is killed, then the leader of the servers, and then all
 * workers are restarted. After each step, new lines are copied, and both files must be equal: before a
 * kill, all that was copied is committed, so no line is copied twice. Connect's own topics are compacted
 * before each restart.
 */
export async function copyLines(folder: string, rounds: number): Promise<CopiedLines> {
  const path = await classPath(CONNECT);
  await using cluster = await ClusterProcesses.start({
    folder: join(folder, "servers"),
    flags: COMPACTION_FLAGS,
    hasKafka: true,
  });
  await using client = connect(cluster.addresses.join(","));
  const source = join(folder, "source.txt");
  const sink = join(folder, "sink.txt");
  writeFileSync(source, "");
  const worker = async (name: string): Promise<Worker> => {
    const own = join(folder, name);
    mkdirSync(own);
    const port = await freePort();
    const file = join(own, "worker.properties");
    writeFileSync(file, workerSettings(cluster.kafkaAddresses, port));
    const main = "org.apache.kafka.connect.cli.ConnectDistributed";
    const process = new JavaProcess({ classPath: path, main, args: [file], folder: own });
    const dispose = () => process[Symbol.asyncDispose]();
    return { id: `${HOST}:${port}`, process, [Symbol.asyncDispose]: dispose };
  };
  await using first = await worker("first");
  await using second = await worker("second");
  const workers = [first, second];

  let lines = 0;
  /**
   * Appends lines to the source, and returns when they are copied and the offsets are committed. Runs
   * `then` between both.
   */
  const copy = async (then?: () => Promise<void>): Promise<void> => {
    const more = Array.from({ length: LINES_PER_STEP }, (_, at) => `line ${lines + at}\n`);
    lines += more.length;
    appendFileSync(source, more.join(""));
    const { size } = statSync(source);
    await until("the lines are copied", () =>
      Promise.resolve(statSync(sink).size >= size || undefined),
    );
    await then?.();
    await until("the offsets are committed", async () => {
      const read = await askAny<Offsets>(workers, "/connectors/reader/offsets");
      const written = await askAny<Offsets>(workers, "/connectors/writer/offsets");
      const isRead = read.offsets[0]?.offset.position === size;
      return (isRead && written.offsets[0]?.offset.kafka_offset === lines) || undefined;
    });
    assert.equal(readFileSync(sink, "utf8"), readFileSync(source, "utf8"));
  };

  const run = async (): Promise<number> => {
    await Promise.all(workers.map(untilReady));
    // Connect creates the topic only if it has these settings.
    const created = {
      "topic.creation.default.partitions": "1",
      "topic.creation.default.replication.factor": "-1",
    };
    const reader = { file: source, topic: "lines", ...created };
    await create(first, "reader", { "connector.class": "FileStreamSource", ...reader });
    const writer = { file: sink, topics: "lines" };
    await create(first, "writer", { "connector.class": "FileStreamSink", ...writer });
    await copy();
    await copy();
    const removed = await compactNow(client, OFFSETS);
    for (const name of [CONFIGS, STATUS]) {
      await client.changeTopic(name, { settings: FREQUENT_ROUNDS });
    }
    for (let round = 0; round < rounds; round++) {
      const writing = await workerOf(workers, "writer");
      await writing.process.end("SIGKILL");
      await copy();
      const leader = await cluster.leader();
      await cluster.end(leader, "SIGKILL");
      // Java's Admin, which looks the offsets up, waits up to a minute for a server that has disappeared.
      await copy(() => cluster.run(leader));
      await Promise.all(workers.map(({ process }) => process.end("SIGTERM")));
      for (const name of [CONFIGS, OFFSETS, STATUS]) await untilCompacted(client, name);
      for (const { process } of workers) process.start();
      await Promise.all(workers.map(untilReady));
      assert.deepEqual((await askAny<string[]>(workers, "/connectors")).sort(), [...CONNECTORS]);
      await copy();
    }
    return removed;
  };
  const removed = await withOutput(
    workers.map(({ process }) => process),
    run,
  );
  return { kills: 2 * rounds, lines, removed };
}

function workerSettings(servers: string, port: number): string {
  const text = "org.apache.kafka.connect.storage.StringConverter";
  const settings = {
    "bootstrap.servers": servers,
    "group.id": "connect",
    "key.converter": text,
    "value.converter": text,
    "config.storage.topic": CONFIGS,
    "offset.storage.topic": OFFSETS,
    "status.storage.topic": STATUS,
    "offset.flush.interval.ms": 500,
    // All connectors on the class path have a manifest, so the worker need not search for them.
    "plugin.discovery": "service_load",
    listeners: `http://${HOST}:${port}`,
    "rest.advertised.host.name": HOST,
    // The other worker takes over after the session, and does not wait for the killed one to return.
    "session.timeout.ms": 6_000,
    "heartbeat.interval.ms": 1_000,
    "consumer.session.timeout.ms": 6_000,
    "scheduled.rebalance.max.delay.ms": 0,
  };
  return Object.entries(settings)
    .map(([name, value]) => `${name}=${value}\n`)
    .join("");
}

async function ask<T>(worker: Worker, path: string, body?: object): Promise<T> {
  const request =
    body === undefined
      ? {}
      : {
          method: "POST",
          headers: { "content-type": "application/json" },
          body: JSON.stringify(body),
        };
  const response = await fetch(`http://${worker.id}${path}`, request);
  const text = await response.text();
  if (!response.ok) throw new Error(`${path}: ${response.status} ${text}`);
  return JSON.parse(text) as T;
}

/** Asks the first worker that answers. */
function askAny<T>(workers: readonly Worker[], path: string): Promise<T> {
  return Promise.any(workers.map((worker) => ask<T>(worker, path)));
}

async function untilReady(worker: Worker): Promise<void> {
  await until("a worker is ready", () => ask<unknown[]>(worker, "/connectors"));
}

async function create(
  worker: Worker,
  name: ConnectorName,
  settings: Readonly<Record<string, string>>,
): Promise<void> {
  const config = { "tasks.max": "1", ...settings };
  // A worker refuses while work is being distributed.
  await until(`there is the connector ${name}`, () => ask(worker, "/connectors", { name, config }));
}

/** The worker with the task of a connector. */
function workerOf(workers: readonly Worker[], name: ConnectorName): Promise<Worker> {
  return until(`${name} runs`, async () => {
    const { tasks } = await askAny<Status>(workers, `/connectors/${name}/status`);
    const [task] = tasks;
    return workers.find(({ id }) => task?.state === "RUNNING" && task.worker_id === id);
  });
}
