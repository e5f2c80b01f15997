import { join } from "node:path";
import { encodeProduceRequest } from "../../../src/api/codecs/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import { callUnary, Driver } from "../../support/driver.ts";
import { checkProduced, produceRecords } from "../../support/produced.ts";
import { ratedAgainst } from "../../support/result.ts";
import type { Goal, RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs } from "../../support/statistics.ts";
import { checkSpread, createTopics, topicName } from "../../support/topics.ts";
import { Usage } from "../../support/usage.ts";
import { VALUE_BYTES, valueOf } from "../../support/values.ts";

const TOPICS = 10_000;
/** The topics to which one batching producer writes. */
const PRODUCER_TOPICS = 1_000;
const IN_FLIGHT = 64;

/** Appends to a server with ten thousand topics, compared to one with none, or with one. */
async function run(context: RowContext): Promise<RowResult[]> {
  await using many = await AgentServer.start(join(context.directory, "many"));
  await using few = await AgentServer.start(join(context.directory, "few"));
  await createTopics(many.address, TOPICS);
  const pairs = pairsOf(context);
  const compare = (work: Work): Promise<RowResult> => compared({ many, few, pairs }, work);
  /** The number of records that a comparison has appended to the server. */
  const totalOf = ({ count }: Work): number => (pairs + 1) * count;

  const beside = besideTopics(context.quick ? 500_000 : 2_000_000);
  const results = [await compare(beside)];
  if (context.check) {
    const expected = { from: 0, count: totalOf(beside) };
    await checkProduced("default beside topics", many.address, expected);
  }

  await createTopics(few.address, 1);
  const unary = unaryCalls(context.quick ? 5_000 : 10_000);
  results.push(await compare(unary));
  if (context.check) {
    const spread = { topics: TOPICS, count: totalOf(unary), from: 1 };
    await checkSpread("unary Produce", many.address, spread);
  }

  // With fewer records, V8 is still compiling the work for each batch after the round that warms up.
  const batching = batchingProducer(context.quick ? 600_000 : 1_000_000);
  results.push(await compare(batching));
  if (context.check) {
    const from = 1 + totalOf(unary) / TOPICS;
    const spread = { topics: PRODUCER_TOPICS, count: totalOf(batching), from };
    await checkSpread("batching producer", many.address, spread);
  }
  return results;
}

/** Appends that are measured on both servers. */
interface Work {
  readonly row: string;
  readonly unit: string;
  readonly note: string;
  readonly goal: Goal;
  /** The topics of the first server that are written to; it is one on the other server. */
  readonly topics: number;
  /** The number of records in a round. */
  readonly count: number;
  /** Appends the records from number `from` on, to each topic in turn. */
  readonly append: (address: string, topics: number, from: number) => Promise<void>;
}

interface Servers {
  readonly many: AgentServer;
  readonly few: AgentServer;
  readonly pairs: number;
}

async function compared({ many, few, pairs }: Servers, work: Work): Promise<RowResult> {
  const { row, unit, goal, topics, count, append } = work;
  const ours = new Usage(many);
  const limit = new Usage(few);
  const measured = await inPairs(
    pairs,
    (round) => ours.rate(count, () => append(many.address, topics, round * count)),
    (round) => limit.rate(count, () => append(few.address, 1, round * count)),
  );
  const note =
    `${count} a round, ${work.note}; processor time of each, client + server: ` +
    `${String(ours)}, limit ${String(limit)}`;
  return ratedAgainst({ row, unit, note }, measured, goal);
}

function besideTopics(count: number): Work {
  return {
    row: `produce to default beside ${TOPICS} topics`,
    unit: "records/s",
    note: `${VALUE_BYTES} B, by client.producer(); the limit is a server without topics`,
    goal: { is: ">=", bound: 0.95 },
    topics: 0,
    count,
    append: (address, _, from) => produceRecords(address, from, from + count),
  };
}

function unaryCalls(count: number): Work {
  return {
    row: `unary Produce, ${IN_FLIGHT} in flight, to ${TOPICS} topics`,
    unit: "calls/s",
    note: "by grpc-js; the limit is one topic",
    goal: { is: ">=", bound: 0.8 },
    topics: TOPICS,
    count,
    append: async (address, topics, from) => {
      using driver = new Driver(address);
      const request = (n: number): Buffer =>
        encodeProduceRequest({
          record: { value: valueOf(from + n) },
          log: topicName((from + n) % topics),
          expectedOffset: undefined,
          stamp: undefined,
        });
      await callUnary(driver, "Produce", { count, inFlight: IN_FLIGHT, request });
    },
  };
}

function batchingProducer(count: number): Work {
  return {
    row: `client.producer() to ${PRODUCER_TOPICS} topics`,
    unit: "records/s",
    note: `${VALUE_BYTES} B, to each topic in turn; the limit is one topic`,
    goal: { is: ">=", bound: 0.5 },
    topics: PRODUCER_TOPICS,
    count,
    append: async (address, topics, from) => {
      await using client = connect(address);
      await using producer = client.producer();
      for (let n = from; n < from + count; n++) {
        await producer.send({ value: valueOf(n) }, { topic: topicName(n % topics) });
      }
      await producer.flush();
    },
  };
}

export const row: Row = { run };
