import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { connect } from "../../../src/clients/node/index.ts";
import { startJetStreamCluster } from "../../peers/jetstream.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { AgentCluster } from "../../support/cluster.ts";
import { checkProduced, produceValues } from "../../support/produced.ts";
import { ratedAgainst, skipped } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs, rateOf } from "../../support/statistics.ts";
import { Usage } from "../../support/usage.ts";
import { VALUE_BYTES, valueOf } from "../../support/values.ts";

const THEIRS_IN_FLIGHT = 512;
const REPLICAS = 3;
const BATCHES = `${REPLICAS} replicas, ProduceBatches, durable on a majority`;

/**
 * The cost of replication. All servers and the client share one machine and disk, so three replicas
 * do three times the work of one.
 */
async function run(context: RowContext): Promise<RowResult[]> {
  await using three = await AgentCluster.start(context.directory, REPLICAS);
  const againstOne = await besideOne(three, context);
  return [...againstOne, await besideJetStream(three, context)];
}

async function besideOne(three: AgentCluster, context: RowContext): Promise<RowResult[]> {
  const records = context.quick ? 300_000 : 1_000_000;
  await using one = await AgentServer.start(join(context.directory, "one"));
  const sides = {
    three: { usage: new Usage(three), next: 0, address: three.address },
    one: { usage: new Usage(one), next: 0, address: one.address },
  };
  const batches = async (side: (typeof sides)["one"]): Promise<number> => {
    await using client = connect(side.address);
    const from = side.next;
    side.next += records;
    return await side.usage.rate(records, () => produceValues(client, from, side.next));
  };
  const byBatches = await inPairs(
    pairsOf(context),
    () => batches(sides.three),
    () => batches(sides.one),
  );
  if (context.check) {
    const count = sides.three.next;
    await three.untilEven();
    for (const { address } of three.servers) {
      await checkProduced(BATCHES, `ipv4:${address}`, { from: 0, count });
    }
  }
  const costs = (three: Usage, one: Usage): string =>
    `processor time of each, client + servers: ${String(three)}, one replica ${String(one)}`;
  return [
    ratedAgainst(
      {
        row: BATCHES,
        unit: "records/s",
        note:
          `our client's producer, ${VALUE_BYTES} B records, ${records} a round; the limit is one ` +
          `replica; ${costs(sides.three.usage, sides.one.usage)}`,
      },
      byBatches,
      { is: ">=", bound: 0.4 },
    ),
  ];
}

async function besideJetStream(three: AgentCluster, context: RowContext): Promise<RowResult> {
  const row = `${REPLICAS} replicas, produce, against NATS JetStream with ${REPLICAS}`;
  const named = { row, unit: "records/s" };
  const goal = { is: ">=", bound: 10 } as const;
  const ourCount = context.quick ? 300_000 : 1_000_000;
  const theirCount = context.quick ? 30_000 : 60_000;
  const folder = join(context.directory, "jetstream");
  mkdirSync(folder);
  try {
    await using theirs = await startJetStreamCluster(folder, REPLICAS);
    await using client = connect(three.address);
    let next = 0;
    const measured = await inPairs(
      pairsOf(context),
      () => rateOf(ourCount, () => produceValues(client, 0, ourCount)),
      () => {
        const values = valuesOf(next, (next += theirCount));
        return rateOf(theirCount, () => theirs.produce(values, THEIRS_IN_FLIGHT));
      },
    );
    const note =
      `ours: our batching producer, fsynced on a majority; ${theirs.name}: its client for Node, ` +
      `${THEIRS_IN_FLIGHT} appends in flight, ${theirs.durability}`;
    return ratedAgainst({ ...named, note }, measured, goal);
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return skipped(named, `${goal.is} ${goal.bound}x`, error.message);
  }
}

function* valuesOf(from: number, to: number): Generator<Buffer> {
  for (let n = from; n < to; n++) yield valueOf(n);
}

export const row: Row = { run };
