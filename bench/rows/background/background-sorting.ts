/** Sorting beside a steady stream of single-record appends, and reads of the backlog that this leaves. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { AgentConfig } from "../../../src/agent/index.ts";
import { encodeBatch, SORTED_LEVEL } from "../../../src/base/index.ts";
import { segmentBytesMax } from "../../../src/base/limits.ts";
import { CREATE_TOPICS, PRODUCE } from "../../../src/protocols/kafka/messages/index.ts";
import { ALL_PARTITIONS, BacklogDriver, RECORD_BYTES } from "../../peers/backlog-driver.ts";
import { TOPIC_PARTITIONS } from "../../peers/backlog-driver.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { KafkaSocket } from "../../support/kafka-socket.ts";
import { paced } from "../../support/pace.ts";
import { peakResidentMB } from "../../support/processes.ts";
import { rated, ratedAgainst, skipped } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { median, percentile } from "../../support/statistics.ts";

const APPENDS_PER_SECOND = 20_000;
/** Each has one record for every partition. */
const REQUESTS_PER_SECOND = APPENDS_PER_SECOND / ALL_PARTITIONS;
const TOPICS = Array.from({ length: ALL_PARTITIONS / TOPIC_PARTITIONS }, (_, n) => `backlog-${n}`);
const BACKLOG_FACTOR = 10;
const TIMEOUT_MS = 60_000;
const P99_ROW = "append p99 during sorting";

interface Appended {
  readonly p99Ms: number;
  /** Of each partition. */
  readonly records: number;
  readonly unsortedBytes: number;
}

interface Read {
  readonly usPerRecord: number;
  readonly peakMB: number;
}

async function run(context: RowContext): Promise<RowResult[]> {
  const seconds = context.quick ? 60 : 300;
  const inDirectory = async <T>(work: (directory: string) => Promise<T>): Promise<T> => {
    const directory = join(context.directory, "server");
    return work(directory).finally(() => rm(directory, { recursive: true, force: true }));
  };
  const appendAndRead = (forSeconds: number): Promise<Appended & Read> =>
    inDirectory(async (directory) => {
      const appended = await append(directory, forSeconds);
      return { ...appended, ...(await read(directory, appended.records)) };
    });
  try {
    const small = await appendAndRead(seconds / BACKLOG_FACTOR);
    const large = await appendAndRead(seconds);
    const unsorted = { featureLevelMax: SORTED_LEVEL - 1 };
    const control = await inDirectory((directory) => append(directory, seconds / 2, unsorted));
    const note = `${APPENDS_PER_SECOND} batches of one record of ${RECORD_BYTES} B a second for ${seconds} s, in requests of ${ALL_PARTITIONS}; the limit is a server that does not sort, for half as long`;
    const against = (row: string, unit: string, value: number, limit: number, bound: number) =>
      ratedAgainst(
        { row, unit, note },
        { value, limit, ratio: value / limit },
        { is: "<=", bound },
      );
    const behind = { row: "closed segments that wait for their sort at the end", unit: "segments" };
    const grown = `with ${BACKLOG_FACTOR} times the backlog`;
    return [
      against(P99_ROW, "ms", large.p99Ms, control.p99Ms, 1.5),
      rated(behind, Math.round(large.unsortedBytes / segmentBytesMax), { is: "<=", bound: 1 }),
      against(
        `reading one topic ${grown}`,
        "us/record",
        large.usPerRecord,
        small.usPerRecord,
        1.25,
      ),
      against(`peak memory of that read ${grown}`, "MB", large.peakMB, small.peakMB, 1.25),
    ];
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return [skipped({ row: P99_ROW, unit: "ms" }, "<= 1.5x", error.message)];
  }
}

function start(directory: string, settings: Partial<AgentConfig> = {}): Promise<AgentServer> {
  return AgentServer.start(directory, { kafkaPort: "auto", scrubBytesPerSecond: 0, ...settings });
}

/** Sends requests at a fixed rate, without waiting for their answers. */
async function append(
  directory: string,
  seconds: number,
  settings?: Partial<AgentConfig>,
): Promise<Appended> {
  await using server = await start(directory, settings);
  using socket = await KafkaSocket.open(await server.kafkaAddress());
  const topics = TOPICS.map((name) => ({
    name,
    numPartitions: TOPIC_PARTITIONS,
    replicationFactor: 1,
  }));
  await socket.ask(CREATE_TOPICS, 4, { topics, timeoutMs: TIMEOUT_MS });
  const batch = encodeBatch([{ value: Buffer.alloc(RECORD_BYTES) }], { nowMs: Date.now() });
  const partitionData = Array.from({ length: TOPIC_PARTITIONS }, (_, index) => ({
    index,
    records: batch,
  }));
  const topicData = TOPICS.map((name) => ({ name, partitionData }));
  const send = async (): Promise<number> => {
    const startMs = performance.now();
    const { responses } = await socket.ask(PRODUCE, 9, {
      acks: -1,
      timeoutMs: TIMEOUT_MS,
      topicData,
    });
    if (
      responses.some((each) => each.partitionResponses.some(({ errorCode }) => errorCode !== 0))
    ) {
      throw new Error("an append has failed");
    }
    return performance.now() - startMs;
  };
  const calls: Promise<number>[] = [];
  const records = await paced(REQUESTS_PER_SECOND, seconds, () => {
    const call = send();
    // `Promise.all` reports a failure.
    call.catch(() => undefined);
    calls.push(call);
  });
  const p99Ms = percentile(await Promise.all(calls), 0.99);
  const unsortedBytes = await server.unsortedBytes();
  if (settings === undefined) await server.untilSorted();
  return { p99Ms, records, unsortedBytes };
}

/** Kafka's Java client reads one topic from a new process of the server. */
async function read(directory: string, records: number): Promise<Read> {
  await using server = await start(directory);
  await using java = await BacklogDriver.start(records);
  const address = await server.kafkaAddress();
  const rates: number[] = [];
  for (let n = 0; n < 5; n++) {
    const timed = await java.read(address, TOPIC_PARTITIONS);
    rates.push(timed.records / timed.seconds);
  }
  return { usPerRecord: 1e6 / median(rates), peakMB: peakResidentMB(server.pid) };
}

export const row: Row = { run };
