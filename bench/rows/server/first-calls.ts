import { connect } from "../../../src/clients/node/index.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { startRedisServer } from "../../peers/redis.ts";
import { Child } from "../../processes/child.ts";
import type { FirstCalls } from "../../processes/first-calls-process.ts";
import { callsPerSecond } from "../../support/latencies.ts";
import { ratedAgainst, skipped } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs } from "../../support/statistics.ts";
import { valueOf } from "../../support/values.ts";

const CALLS = { loops: 64, warmUp: 5_000, count: 20_000 } as const;
const SERVER_WARM_UP_CALLS = 80_000;

/** What a short program gets from `client.produce()`. */
async function run(context: RowContext): Promise<RowResult[]> {
  const named = {
    row: `client.produce(), ${CALLS.loops} loops, first calls of a process`,
    unit: "records/s",
    note:
      `${CALLS.count} calls after ${CALLS.warmUp}, in a new process for each round, to servers that keep running, ours after ${SERVER_WARM_UP_CALLS} calls; ` +
      "the limit is Redis XADD with appendfsync always, by a client that only writes each command and counts the answers",
  };
  try {
    await using redis = await startRedisServer(context.directory);
    await using ours = await AgentServer.start(context.directory);
    // Only the client's process is new. A server in production has compiled its code long ago.
    await using client = connect(ours.address);
    await callsPerSecond(8, SERVER_WARM_UP_CALLS, (n) => client.produce({ value: valueOf(n) }));
    const measured = await inPairs(
      pairsOf(context),
      () => round("proglog", Number(ours.address.split(":")[1])),
      () => round("redis", redis.port),
    );
    return [ratedAgainst(named, measured, { is: ">=", bound: 1.1 })];
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return [skipped(named, "-", error.message)];
  }
}

async function round(side: "proglog" | "redis", port: number): Promise<number> {
  await using child = await Child.start("first-calls-process");
  return (await child.call(side, { port, ...CALLS } satisfies FirstCalls)) as number;
}

export const row: Row = { run };
