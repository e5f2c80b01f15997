import { join } from "node:path";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { AgentCluster } from "../../support/cluster.ts";
import { callsPerSecond, latencyRounds, latencyRows, timesOf } from "../../support/latencies.ts";
import { ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs } from "../../support/statistics.ts";
import { valueOf } from "../../support/values.ts";

const REPLICAS = 3;
const LOOPS = 64;

/** `client.produce()` with three servers, compared to one. All use the same machine and disk. */
async function run(context: RowContext): Promise<RowResult[]> {
  await using three = await AgentCluster.start(context.directory, REPLICAS);
  await using one = await AgentServer.start(join(context.directory, "one"));
  await using toThree = connect(three.address);
  await using toOne = connect(one.address);
  const produce = (client: Client) => (n: number) => client.produce({ value: valueOf(n) });

  const count = context.quick ? 500 : 2_000;
  const rounds = pairsOf(context);
  const latencies = await latencyRounds(
    rounds,
    () => timesOf(count, produce(toThree)),
    async () => [await timesOf(count, produce(toOne))],
  );
  const calls = context.quick ? 20_000 : 100_000;
  const measured = await inPairs(
    rounds,
    () => callsPerSecond(LOOPS, calls, produce(toThree)),
    () => callsPerSecond(LOOPS, calls, produce(toOne)),
  );
  const name = `${REPLICAS} replicas, client.produce()`;
  return [
    ...latencyRows(
      { row: `${name}, 1 loop`, note: `${count} calls a round; the limit is one replica` },
      latencies,
      { p50: { is: "<=", bound: 1.7 } },
    ),
    ratedAgainst(
      {
        row: `${name}, ${LOOPS} loops`,
        unit: "records/s",
        note: `${calls} calls a round; the limit is one replica`,
      },
      measured,
      { is: ">=", bound: 0.4 },
    ),
  ];
}

export const row: Row = { run };
