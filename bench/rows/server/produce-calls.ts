import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { connect } from "../../../src/clients/node/index.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { startRedis } from "../../peers/redis.ts";
import { Driver } from "../../support/driver.ts";
import { callsPerSecond, latencyRounds, latencyRows, timesOf } from "../../support/latencies.ts";
import { checkProduced } from "../../support/produced.ts";
import { syncedWriteTimes } from "../../support/raw-writes.ts";
import { ratedAgainst, skipped } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer, EchoServer } from "../../support/servers.ts";
import { inPairs } from "../../support/statistics.ts";
import { GROUP_BYTES, valueOf } from "../../support/values.ts";

const LOOPS = 64;
/** V8 needs this many calls to compile their path. A short first round has too few. */
const WARM_UP_CALLS = 5_000;

/** The simplest call: `await client.produce()`. */
async function run(context: RowContext): Promise<RowResult[]> {
  await using ours = await AgentServer.start(context.directory);
  await using client = connect(ours.address);
  const values: number[] = [];
  const produce = async (n: number): Promise<void> => {
    values[(await client.produce({ value: valueOf(n) })).offset] = n;
  };
  const alone = await oneLoop(context, produce);
  const together = await besideRedis(context, produce);
  if (context.check) {
    const sequenceAt = (offset: number): number => values[offset] ?? -1;
    const expected = { from: 0, count: values.length, sequenceAt };
    await checkProduced("produce", ours.address, expected);
  }
  return [together, ...alone];
}

type Produce = (n: number) => Promise<void>;

async function oneLoop(context: RowContext, produce: Produce): Promise<RowResult[]> {
  const count = context.quick ? 1_000 : 4_000;
  await using echo = await EchoServer.start(context.directory);
  using toEcho = new Driver(echo.address);
  await timesOf(WARM_UP_CALLS, produce);
  await echoTimes(toEcho, WARM_UP_CALLS);
  const measured = await latencyRounds(
    pairsOf(context),
    () => timesOf(count, produce),
    async () => [
      await syncedWriteTimes(context.directory, { bytes: GROUP_BYTES, count }),
      await echoTimes(toEcho, count),
    ],
  );
  const note =
    `${count} calls a round, one after the other, after ${WARM_UP_CALLS} to warm up each side; ` +
    `the limit is fs.write + fs.fdatasync of ${GROUP_BYTES} bytes, ` +
    `plus one message there and back over a stream of grpc-js`;
  return latencyRows({ row: "client.produce(), 1 loop", note }, measured, {
    p50: { is: "<=", bound: 1.6 },
  });
}

/** Messages on one stream, each sent after the previous one has returned. */
async function echoTimes(driver: Driver, count: number): Promise<number[]> {
  const call = driver.duplex("ProduceStream");
  let answered: () => void = () => undefined;
  const ended = new Promise((_resolve, reject) => call.on("error", reject));
  call.on("data", () => answered());
  const times = timesOf(count, (n) => {
    const answer = new Promise<void>((resolve) => (answered = resolve));
    call.write(valueOf(n));
    return answer;
  });
  await Promise.race([times, ended]);
  call.end();
  return times;
}

async function besideRedis(context: RowContext, produce: Produce): Promise<RowResult> {
  const count = context.quick ? 50_000 : 200_000;
  const goal = { is: ">=", bound: 1 } as const;
  const named = {
    row: `client.produce(), ${LOOPS} loops, against Redis XADD`,
    unit: "records/s",
    note:
      `${count} calls a round, each loop waits for its own; Redis by its client for Node, ` +
      `appendfsync always`,
  };
  const folder = join(context.directory, "redis");
  mkdirSync(folder);
  try {
    await using redis = await startRedis(folder);
    const measured = await inPairs(
      pairsOf(context),
      () => callsPerSecond(LOOPS, count, produce),
      async () => {
        const startMs = performance.now();
        await redis.produce(valuesOf(count), LOOPS);
        return (count * 1000) / (performance.now() - startMs);
      },
    );
    return ratedAgainst(named, measured, goal);
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return skipped(named, `${goal.is} ${goal.bound}x`, error.message);
  }
}

function* valuesOf(count: number): Generator<Buffer> {
  for (let n = 0; n < count; n++) yield valueOf(n);
}

export const row: Row = { run };
