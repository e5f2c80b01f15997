/** Consumers that read a backlog again and again, each from its own position. They run until the process is killed. */
import { connect } from "../../src/clients/node/index.ts";
import { FETCH } from "../../src/protocols/kafka/messages/index.ts";
import { KafkaSocket } from "../support/kafka-socket.ts";
import { answerParent } from "./answer-parent.ts";

interface Replay {
  readonly protocol: keyof typeof CONSUMERS;
  readonly address: string;
  readonly topic: string;
  readonly partitions: number;
  /** The length of each partition. */
  readonly records: number;
  readonly consumers: number;
}

const PASSES_MAX = 1_000;
/** Shorter chunks of an event stream may have no record. */
const KEEP_ALIVE_BYTES_MAX = 100;
let receivedBytes = 0;

async function overKafka(
  { address, topic }: Replay,
  partition: number,
  offset: number,
): Promise<void> {
  const socket = await KafkaSocket.open(address);
  const partitions = [{ partition, fetchOffset: offset, partitionMaxBytes: 2 ** 20 }];
  for (let pass = 0; pass < PASSES_MAX; pass++) {
    const { responses } = await socket.ask(FETCH, 12, {
      maxWaitMs: 500,
      minBytes: 1,
      topics: [{ topic, partitions }],
    });
    receivedBytes += responses[0]?.partitions[0]?.records?.length ?? 0;
  }
}

async function overGrpc(
  { address, topic }: Replay,
  partition: number,
  from: number,
): Promise<void> {
  const reader = connect(`ipv4:${address}`).topic(topic, { partition });
  for (let pass = 0; pass < PASSES_MAX; pass++) {
    for await (const { value } of reader.records({ from })) receivedBytes += value?.length ?? 0;
  }
}

async function overHttp(
  { address, topic }: Replay,
  partition: number,
  offset: number,
): Promise<void> {
  const url = `http://${address}/v1/records?topic=${topic}&partition=${partition}&offset=${offset}&limit=10`;
  for (let pass = 0; pass < PASSES_MAX; pass++) {
    const response = await fetch(url, { headers: { accept: "text/event-stream" } });
    if (!response.ok) throw new Error(await response.text());
    for await (const { length } of response.body as AsyncIterable<Uint8Array>) {
      if (length > KEEP_ALIVE_BYTES_MAX) receivedBytes += length;
    }
  }
}

const CONSUMERS = { Kafka: overKafka, gRPC: overGrpc, HTTP: overHttp };

answerParent(
  {
    start: (replay: Replay) => {
      const { protocol, consumers, partitions, records } = replay;
      // The second half of the backlog may be in the server's memory.
      for (let n = 0; n < consumers; n++) {
        void CONSUMERS[protocol](replay, n % partitions, Math.floor((n * records) / consumers / 2));
      }
    },
    receivedBytes: () => receivedBytes,
  },
  () => Promise.resolve(),
);
