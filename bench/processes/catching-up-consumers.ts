/** Consumers of three protocols that each read one partition to its end, and start again. A failed read crashes the process. */
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../src/clients/node/index.ts";
import { KAFKA_ERROR } from "../../src/protocols/kafka/errors.ts";
import { FETCH } from "../../src/protocols/kafka/messages/index.ts";
import { KafkaSocket } from "../support/kafka-socket.ts";
import { answerParent } from "./answer-parent.ts";

interface Backlog {
  /** Of the leader, which gets all reads. */
  readonly address: string;
  /** The leader's comes first. */
  readonly kafkaAddresses: readonly string[];
  readonly topic: string;
  readonly partitions: number;
  /** The consumers start at different offsets below this one. */
  readonly records: number;
  readonly consumers: number;
}

/** Yields the bytes that it has received. */
type Consumer = (backlog: Backlog, partition: number, from: number) => AsyncGenerator<number>;

const PASSES_MAX = 1_000;
const ELECTION_WAIT_MS = 200;
/** A slowed consumer rests this long after each `SLOWED_STEP_BYTES`. */
const SLOWED_REST_MS = 250;
const SLOWED_STEP_BYTES = 50_000;
/** Positions in the header of a record batch. */
const BATCH = { length: 8, afterLength: 12, lastOffsetDelta: 23 };

const overKafka: Consumer = async function* ({ kafkaAddresses, topic }, partition, from) {
  let fetchOffset = from;
  for (const address of kafkaAddresses) {
    using socket = await KafkaSocket.open(address);
    for (;;) {
      const topics = [
        { topic, partitions: [{ partition, fetchOffset, partitionMaxBytes: 2 ** 20 }] },
      ];
      const { responses } = await socket.ask(FETCH, 12, { maxWaitMs: 500, minBytes: 1, topics });
      const response = responses[0]?.partitions[0];
      if (response?.errorCode === KAFKA_ERROR.notLeader) break;
      if (response?.errorCode !== 0) {
        throw new Error(`a fetch has failed with ${response?.errorCode}`);
      }
      const { buffer, byteOffset, length } = response.records ?? new Uint8Array(0);
      const view = new DataView(buffer, byteOffset, length);
      for (let at = 0; at < length; at += BATCH.afterLength + view.getInt32(at + BATCH.length)) {
        fetchOffset = Number(view.getBigInt64(at)) + view.getInt32(at + BATCH.lastOffsetDelta) + 1;
      }
      yield length;
      if (fetchOffset >= response.highWatermark) return;
    }
    await sleep(ELECTION_WAIT_MS);
  }
};

const overGrpc: Consumer = async function* ({ address, topic }, partition, from) {
  await using client = connect(`ipv4:${address}`);
  for await (const { value } of client.topic(topic, { partition }).records({ from })) {
    yield value?.length ?? 0;
  }
};

const overHttp: Consumer = async function* ({ address, topic }, partition, from) {
  const url = `http://${address}/v1/records?topic=${topic}&partition=${partition}&offset=${from}`;
  const response = await fetch(url, { headers: { accept: "text/event-stream" } });
  if (!response.ok) throw new Error(await response.text());
  for await (const { length } of response.body as AsyncIterable<Uint8Array>) yield length;
};

const MIX = [overKafka, overGrpc, overKafka, overGrpc, overHttp];
const receivedBytes: number[] = [];
let isSlowed = false;

async function consume(backlog: Backlog, n: number): Promise<void> {
  const { partitions, records, consumers } = backlog;
  const consumer = MIX[n % MIX.length] as Consumer;
  receivedBytes[n] = 0;
  let unrestedBytes = 0;
  for (let pass = 0; pass < PASSES_MAX; pass++) {
    try {
      for await (const bytes of consumer(
        backlog,
        n % partitions,
        Math.floor((n * records) / consumers),
      )) {
        receivedBytes[n] += bytes;
        unrestedBytes += bytes;
        for (; unrestedBytes >= SLOWED_STEP_BYTES; unrestedBytes -= SLOWED_STEP_BYTES) {
          if (isSlowed) await sleep(SLOWED_REST_MS);
        }
      }
    } catch (error) {
      // After an election, the server is a follower. While it lags, it redirects readers, but these must stay with it.
      if (!String(error).includes("read from another")) throw error;
      await sleep(ELECTION_WAIT_MS);
    }
  }
}

answerParent(
  {
    start: (backlog: Backlog) => {
      for (let n = 0; n < backlog.consumers; n++) void consume(backlog, n);
    },
    setSlowed: (value: boolean) => void (isSlowed = value),
    receivedBytes: () => receivedBytes,
  },
  () => Promise.resolve(),
);
