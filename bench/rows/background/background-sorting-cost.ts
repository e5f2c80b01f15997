/** The disk writes and the CPU time that sorting adds, for several mixtures of small and large batches. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { encodeBatch } from "../../../src/base/index.ts";
import { segmentBytesMax } from "../../../src/base/limits.ts";
import { CREATE_TOPICS, PRODUCE } from "../../../src/protocols/kafka/messages/index.ts";
import { KafkaSocket } from "../../support/kafka-socket.ts";
import { diskWrittenBytes } from "../../support/processes.ts";
import { rated, type RowResult, told } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";

const PARTITIONS = 120;
const TIMEOUT_MS = 60_000;
/** A server that has written nothing for this long has finished its sorts. */
const IDLE_MS = 3_000;
const IDLE_CHECKS_MAX = 40;

interface Shape {
  /** The fraction of the bytes that is in small batches. */
  readonly smallFraction: number;
  readonly smallValueBytes: number;
  readonly largeValueBytes: number;
  readonly writesMax?: number;
}

const SIZES = { smallValueBytes: 200, largeValueBytes: 500_000 };
/** The second is the worst case: it has just enough small batches for a sort. */
const SHAPES: readonly Shape[] = [
  { ...SIZES, smallFraction: 0.005, writesMax: 1.15 },
  { ...SIZES, smallFraction: 0.12 },
  { ...SIZES, smallFraction: 1 },
];

interface Cost {
  /** Bytes written to the disk for each byte of the appended batches. */
  readonly writes: number;
  readonly cpuMsPerGB: number;
}

async function run(context: RowContext): Promise<RowResult[]> {
  const directory = join(context.directory, "server");
  const bytes = (context.quick ? 1 : 4) * segmentBytesMax;
  const results: RowResult[] = [];
  for (const shape of SHAPES) {
    const { smallFraction, writesMax } = shape;
    const cost = await costOf(directory, shape, bytes, true);
    const control = await costOf(directory, shape, bytes, false);
    const mixture = `with ${100 * smallFraction} % in small batches`;
    const note = `single records of ${shape.smallValueBytes} B in ${PARTITIONS} partitions, beside records of ${shape.largeValueBytes} B, with relaxed fsync; the limit is a server with sort-segments off`;
    const writes = { row: `disk writes ${mixture}`, unit: "B/B", note };
    const cpu = { row: `CPU time ${mixture}`, unit: "ms CPU/GB", note };
    results.push(
      writesMax === undefined
        ? told(writes, cost.writes, control.writes)
        : rated(writes, cost.writes, { is: "<=", bound: writesMax }),
      told(cpu, cost.cpuMsPerGB, control.cpuMsPerGB),
    );
  }
  return results;
}

async function costOf(
  directory: string,
  shape: Shape,
  bytes: number,
  sortSegments: boolean,
): Promise<Cost> {
  await rm(directory, { recursive: true, force: true });
  // After each fsync, the kernel counts the file's last folio again, which would hide the writes of the sorts.
  const settings = { fsync: "relaxed", kafkaPort: "auto", scrubBytesPerSecond: 0 } as const;
  await using server = await AgentServer.start(directory, { ...settings, sortSegments });
  using socket = await KafkaSocket.open(await server.kafkaAddress());
  const topics = [
    { name: "small", numPartitions: PARTITIONS, replicationFactor: 1 },
    { name: "large", numPartitions: 1, replicationFactor: 1 },
  ];
  await socket.ask(CREATE_TOPICS, 4, { topics, timeoutMs: TIMEOUT_MS });
  const startBytes = diskWrittenBytes(server.pid);
  const startSeconds = server.cpuSeconds;
  const appendedBytes = await append(socket, shape, bytes);
  const writtenBytes = (await writtenBytesWhenIdle(server.pid)) - startBytes;
  const cpuMs = 1_000 * (server.cpuSeconds - startSeconds);
  return { writes: writtenBytes / appendedBytes, cpuMsPerGB: (1e9 * cpuMs) / appendedBytes };
}

/** Appends a little more than `bytes`, so that the last segment is closed too. Returns the size of the batches. */
async function append(socket: KafkaSocket, shape: Shape, bytes: number): Promise<number> {
  const produce = async (name: string, partitions: number, valueBytes: number): Promise<number> => {
    const records = encodeBatch([{ value: Buffer.alloc(valueBytes) }], { nowMs: Date.now() });
    const partitionData = Array.from({ length: partitions }, (_, index) => ({ index, records }));
    const request = { acks: -1, timeoutMs: TIMEOUT_MS, topicData: [{ name, partitionData }] };
    const { responses } = await socket.ask(PRODUCE, 9, request);
    if (responses[0]?.partitionResponses.every(({ errorCode }) => errorCode === 0) !== true) {
      throw new Error("an append has failed");
    }
    return partitions * records.length;
  };
  let smallBytes = 0;
  let largeBytes = 0;
  while (smallBytes + largeBytes < 1.01 * bytes) {
    if (smallBytes <= shape.smallFraction * (smallBytes + largeBytes)) {
      smallBytes += await produce("small", PARTITIONS, shape.smallValueBytes);
    } else {
      largeBytes += await produce("large", 1, shape.largeValueBytes);
    }
  }
  return smallBytes + largeBytes;
}

async function writtenBytesWhenIdle(pid: number): Promise<number> {
  for (let checks = 0; checks < IDLE_CHECKS_MAX; checks++) {
    const bytes = diskWrittenBytes(pid);
    await sleep(IDLE_MS);
    if (diskWrittenBytes(pid) === bytes) return bytes;
  }
  throw new Error("the server does not stop writing");
}

export const row: Row = { run };
