import { setTimeout as sleep } from "node:timers/promises";
import {
  decodeConsumeResponse,
  encodeConsumeRequest,
  encodeConsumeResponse,
} from "../../src/api/codecs/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { Http2Tails } from "./http2-tails.ts";
import { paced } from "./pace.ts";
import { rated } from "./result.ts";
import type { RowResult } from "./result.ts";
import type { RowContext } from "./row.ts";
import { EchoServer } from "./servers.ts";
import type { AgentServer } from "./servers.ts";
import { Checker, valueOf } from "./values.ts";

const TAILS = 10_000;
const CONNECTIONS = 10;
const RECORDS_PER_SECOND = 10;
const ARRIVAL_MS_MAX = 60_000;

export interface Followed {
  /** The server that serves the streams, and whose event loop is measured. */
  readonly server: AgentServer;
  /** The address for appends. */
  readonly producedAt: string;
  readonly title: string;
}

/** Measures the event loop of a server that sends every record to ten thousand streams. */
export async function followedByMany(
  { server, producedAt, title }: Followed,
  context: RowContext,
): Promise<RowResult> {
  const seconds = context.quick ? 8 : 20;
  // A server without load, to measure the delays that the machine causes.
  await using idle = await EchoServer.start(context.directory);
  const plain = { log: "", linearizable: false, minOffset: undefined };
  const request = encodeConsumeRequest({ ...plain, offset: 0, maxRecords: 0, maxBytes: 0 });
  const options = { connections: CONNECTIONS, tails: TAILS, isChecked: context.check };
  await using tails = await Http2Tails.open(server.address, () => request, options);
  await using client = connect(producedAt);
  // Waits until the first record has reached all streams, before the measurement starts.
  await client.produce({ value: valueOf(0) });
  await arrived(tails, expectedBytes(1));

  await Promise.all([server.watchLoop(), idle.watchLoop()]);
  const cpuBefore = server.cpuSeconds;
  const startMs = performance.now();
  const sent = await paced(RECORDS_PER_SECOND, seconds, (n) => {
    void client.produce({ value: valueOf(n + 1) });
  });
  const sendingMs = performance.now() - startMs;
  await arrived(tails, expectedBytes(sent + 1));
  const lateMs = performance.now() - startMs - sendingMs;
  const busy = (server.cpuSeconds - cpuBefore) / ((performance.now() - startMs) / 1000);
  const [{ p99Ms, maxMs }, idleDelay] = await Promise.all([server.loopDelay(), idle.loopDelay()]);
  if (context.check) checkTails(tails, sent + 1);
  const note =
    `delay of the server's event loop, sampled each ms for ${seconds} s; maximum ` +
    `${maxMs.toFixed(1)} ms; an idle process at the same time: p99 ${idleDelay.p99Ms.toFixed(1)} ms, maximum ` +
    `${idleDelay.maxMs.toFixed(1)} ms; ${sent * TAILS} messages, the last ${Math.round(lateMs)} ms after ` +
    `the end of sending; the server used ${busy.toFixed(2)} cores`;
  const row = `${title}${TAILS} tails, ${RECORDS_PER_SECOND} records/s, loop delay p99`;
  return rated({ row, unit: "ms", note }, p99Ms, { is: "<", bound: 20 });
}

/** The number of bytes that one stream receives for these records, including gRPC's framing. */
export function expectedBytes(records: number): number {
  let bytes = 0;
  for (let offset = 0; offset < records; offset++) {
    const served = { offset, term: 1, timestampMs: Date.now(), key: null, headers: [] };
    bytes += 5 + encodeConsumeResponse({ ...served, value: valueOf(offset) }).length;
  }
  return bytes;
}

/** Compares the content of all streams with what was sent. */
export function checkTails(tails: Http2Tails, count: number): void {
  const checker = new Checker("many tails");
  for (const message of tails.checkedMessages()) {
    const { value, offset } = decodeConsumeResponse(message);
    checker.take(value, offset);
  }
  checker.end(count);
}

/** Waits until every stream has received exactly what was sent. */
export async function arrived(tails: Http2Tails, bytesEach: number): Promise<void> {
  const endMs = performance.now() + ARRIVAL_MS_MAX;
  const total = bytesEach * tails.receivedBytes.length;
  while (tails.receivedTotal < total) {
    const [ending] = tails.endings;
    if (ending !== undefined) throw new Error(`a stream has ended: ${ending}`);
    if (performance.now() > endMs) {
      throw new Error(`received ${tails.receivedTotal} of ${total} bytes`);
    }
    await sleep(5);
  }
  const wrong = tails.receivedBytes.filter((bytes) => bytes !== bytesEach).length;
  if (wrong > 0) throw new Error(`${wrong} streams have not received ${bytesEach} bytes`);
}
