import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { connect } from "../../../src/clients/node/index.ts";
import { startJetStream } from "../../peers/jetstream.ts";
import type { Peer } from "../../peers/peer.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { startRedis } from "../../peers/redis.ts";
import { readRecords } from "../../support/consumed.ts";
import { checkProduced, produceValues } from "../../support/produced.ts";
import { ratedAgainst, skipped } from "../../support/result.ts";
import type { Goal, RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs, rateOf } from "../../support/statistics.ts";
import { Checker, VALUE_BYTES, valueOf } from "../../support/values.ts";

const IN_FLIGHT = 512;

interface Contest {
  readonly name: string;
  readonly start: (folder: string) => Promise<Peer>;
  readonly produceGoal: Goal;
  readonly consumeGoal: Goal;
}

const CONTESTS: readonly Contest[] = [
  {
    name: "NATS JetStream",
    start: startJetStream,
    produceGoal: { is: ">=", bound: 20 },
    consumeGoal: { is: ">=", bound: 5 },
  },
  {
    name: "Redis Streams",
    start: startRedis,
    produceGoal: { is: ">=", bound: 10 },
    consumeGoal: { is: ">=", bound: 5 },
  },
];

/** Other log servers, used through their own clients in the usual way. */
async function run(context: RowContext): Promise<RowResult[]> {
  const results: RowResult[] = [];
  for (const contest of CONTESTS) {
    try {
      results.push(...(await contestWith(contest, context)));
    } catch (error) {
      if (!(error instanceof PeerAbsent)) throw error;
      results.push(...absent(contest, error.message));
    }
  }
  return results;
}

const rowsOf = ({ name }: Contest): readonly [string, string] => [
  `produce, durable, ${VALUE_BYTES} B, against ${name}`,
  `consume, ${VALUE_BYTES} B, against ${name}`,
];

function absent(contest: Contest, reason: string): RowResult[] {
  const goals = [contest.produceGoal, contest.consumeGoal];
  return rowsOf(contest).map((row, at) => {
    const goal = goals[at];
    return skipped({ row, unit: "records/s" }, goal ? `${goal.is} ${goal.bound}x` : "-", reason);
  });
}

async function contestWith(contest: Contest, context: RowContext): Promise<RowResult[]> {
  const folder = join(context.directory, contest.name.replace(" ", "-"));
  mkdirSync(folder);
  await using peer = await contest.start(folder);
  await using ours = await AgentServer.start(folder);
  await using client = connect(ours.address);
  const ourCount = context.quick ? 500_000 : 2_000_000;
  const theirCount = context.quick ? 50_000 : 200_000;
  const pairs = context.quick ? 3 : pairsOf(context);
  const produced = { ours: 0, theirs: 0 };

  const produce = await inPairs(
    pairs,
    async () => {
      const from = produced.ours;
      produced.ours += ourCount;
      return await rateOf(ourCount, () => produceValues(client, from, produced.ours));
    },
    async () => {
      const from = produced.theirs;
      produced.theirs += theirCount;
      const values = valuesOf(from, produced.theirs);
      return await rateOf(theirCount, () => peer.produce(values, IN_FLIGHT));
    },
  );
  const consume = await inPairs(
    pairs,
    () => rateOf(ourCount, () => readRecords(client, ourCount)),
    () => rateOf(theirCount, () => consumeTheirs(peer, theirCount)),
  );
  if (context.check) {
    await checkProduced("our side", ours.address, { from: 0, count: produced.ours });
    const checker = new Checker(contest.name);
    await peer.consume(produced.theirs, (value) => checker.take(value));
    checker.end(produced.theirs);
  }
  const [produceRow, consumeRow] = rowsOf(contest);
  const unit = "records/s";
  const produceNote =
    `ours: our batching producer, fsynced; ${peer.name}: its client for Node, ` +
    `${IN_FLIGHT} appends in flight, ${peer.durability}`;
  const consumeNote = "both clients read from the start and make an object of each record";
  return [
    ratedAgainst({ row: produceRow, unit, note: produceNote }, produce, contest.produceGoal),
    ratedAgainst({ row: consumeRow, unit, note: consumeNote }, consume, contest.consumeGoal),
  ];
}

function* valuesOf(from: number, to: number): Generator<Buffer> {
  for (let n = from; n < to; n++) yield valueOf(n);
}

async function consumeTheirs(peer: Peer, count: number): Promise<void> {
  let received = 0;
  await peer.consume(count, () => (received += 1));
  if (received !== count) throw new Error(`received ${received} of ${count} records`);
}

export const row: Row = { run };
