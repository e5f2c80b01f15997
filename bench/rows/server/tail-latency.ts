import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { Driver } from "../../support/driver.ts";
import { latencyRounds, latencyRows } from "../../support/latencies.ts";
import { paced } from "../../support/pace.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer, EchoServer } from "../../support/servers.ts";
import { Checker, GROUP_BYTES, valueOf } from "../../support/values.ts";

const RECORDS_PER_SECOND = 1_000;
const GOAL = { is: "<=", bound: 3 } as const;

/**
 * The time from `send` in one client until another client, which follows the log, has the record.
 * Compared to a call whose handler only writes and fsyncs.
 */
async function run(context: RowContext): Promise<RowResult[]> {
  const seconds = context.quick ? 3 : 8;
  await using ours = await AgentServer.start(context.directory);
  await using echo = await EchoServer.start(context.directory);
  await using producing = connect(ours.address);
  await using consuming = connect(ours.address);
  using toEcho = new Driver(echo.address);
  const rounds = pairsOf(context);
  const measured = await latencyRounds(
    rounds,
    () => followed(producing, consuming, seconds, context.check),
    async () => [await oneAtATime(toEcho, seconds)],
  );
  const note =
    `${RECORDS_PER_SECOND} records/s for ${rounds} x ${seconds} s; the limit is a call that writes ` +
    `${GROUP_BYTES} bytes and calls fdatasync, one at a time, at the same rate`;
  const named = { row: "tail latency produce to consumer", note };
  return latencyRows(named, measured, { p50: GOAL, p99: GOAL });
}

async function followed(
  producing: Client,
  consuming: Client,
  seconds: number,
  isChecked: boolean,
): Promise<number[]> {
  const { next: from } = await producing.offsets();
  const total = Math.round(seconds * RECORDS_PER_SECOND);
  const sentMs: number[] = [];
  const latencies: number[] = [];
  const checker = new Checker("tail latency", from);
  const consumed = (async () => {
    for await (const { offset, value } of consuming.records({ from, follow: true, limit: total })) {
      latencies.push(performance.now() - (sentMs[offset - from] ?? NaN));
      if (isChecked) checker.take(value, offset);
    }
  })();
  await using producer = producing.producer();
  await paced(RECORDS_PER_SECOND, seconds, (n) => {
    sentMs.push(performance.now());
    // The buffer is never full at this rate, and `flush` reports failures.
    void producer.send({ value: valueOf(from + n) });
  });
  await producer.flush();
  await consumed;
  if (latencies.length !== total) {
    throw new Error(`received ${latencies.length} of ${total} records`);
  }
  return latencies;
}

/** Sequential round trips that include an fsync, at about the same rate. */
async function oneAtATime(driver: Driver, seconds: number): Promise<number[]> {
  const request = Buffer.alloc(GROUP_BYTES, 1);
  const times: number[] = [];
  const endMs = performance.now() + seconds * 1000;
  while (performance.now() < endMs) {
    const startMs = performance.now();
    await new Promise<void>((resolve, reject) => {
      driver.unary("Consume", request, (error) => {
        if (error === null) resolve();
        else reject(error instanceof Error ? error : new Error("the echo failed"));
      });
    });
    times.push(performance.now() - startMs);
    await sleep(1);
  }
  return times;
}

export const row: Row = { run };
