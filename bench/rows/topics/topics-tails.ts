import { join } from "node:path";
import { encodeConsumeRequest } from "../../../src/protocols/api/index.ts";
import type { RecordInput } from "../../../src/base/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { Http2Tails } from "../../support/http2-tails.ts";
import { paced } from "../../support/pace.ts";
import { ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs } from "../../support/statistics.ts";
import { arrived, checkTails, expectedBytes } from "../../support/tails.ts";
import { createTopics, topicName } from "../../support/topics.ts";
import { Usage } from "../../support/usage.ts";
import { valueOf } from "../../support/values.ts";

const TOPICS = 10_000;
const CONNECTIONS = 10;
const RECORDS_PER_SECOND = 1_000;

/**
 * All topics have the same records, also with the same time, so that all readers receive the same
 * bytes.
 */
const timestampMs = Date.now();
const recordAt = (offset: number): RecordInput => ({ value: valueOf(offset), timestampMs });

/**
 * The event loop of a server whose topics have a reader each, compared to one without readers. A
 * commit must only wake the readers of its own topics.
 */
async function run(context: RowContext): Promise<RowResult[]> {
  // All rounds together append the same number of records to each topic.
  const seconds = context.quick ? 2.5 : 5;
  const pairs = pairsOf(context);
  await using followed = await AgentServer.start(join(context.directory, "followed"));
  await using other = await AgentServer.start(join(context.directory, "other"));
  for (const { address } of [followed, other]) {
    await createTopics(address, TOPICS, () => recordAt(0));
  }
  await using toFollowed = connect(followed.address);
  await using toOther = connect(other.address);
  const options = { connections: CONNECTIONS, tails: TOPICS, isChecked: context.check };
  await using tails = await Http2Tails.open(followed.address, requestOf, options);
  await arrived(tails, expectedBytes(1));

  const [ourUsage, otherUsage] = [new Usage(followed), new Usage(other)];
  const measured = await inPairs(
    pairs,
    (round) => loopDelay({ server: followed, client: toFollowed, usage: ourUsage }, round, seconds),
    (round) => loopDelay({ server: other, client: toOther, usage: otherUsage }, round, seconds),
  );
  const total = (pairs + 1) * seconds * RECORDS_PER_SECOND;
  const records = 1 + total / TOPICS;
  await arrived(tails, expectedBytes(records));
  if (context.check) checkTails(tails, records);
  const note =
    `delay of the server's event loop, sampled each ms for ${seconds} s a round, during ` +
    `client.produce() to each topic in turn, which has one reader; the limit is a server without ` +
    `readers; processor time of each, client + server: ${String(ourUsage)}, limit ${String(otherUsage)}`;
  const row = `${TOPICS} followed topics, ${RECORDS_PER_SECOND} records/s, loop delay p99`;
  return [ratedAgainst({ row, unit: "ms", note }, measured, { is: "<=", bound: 1.5 })];
}

function requestOf(n: number): Buffer {
  const plain = { linearizable: false, minOffset: undefined, maxRecords: 0, maxBytes: 0 };
  return encodeConsumeRequest({ ...plain, log: topicName(n), offset: 0 });
}

interface Loaded {
  readonly server: AgentServer;
  readonly client: Client;
  readonly usage: Usage;
}

/** The 99th percentile during one round of appends. */
async function loopDelay(
  { server, client, usage }: Loaded,
  round: number,
  seconds: number,
): Promise<number> {
  const count = seconds * RECORDS_PER_SECOND;
  const appended: Promise<unknown>[] = [];
  await server.watchLoop();
  await usage.rate(count, async () => {
    await paced(RECORDS_PER_SECOND, seconds, (n) => {
      // The topics have one record each already.
      const place = TOPICS + round * count + n;
      const topic = client.topic(topicName(place % TOPICS));
      appended.push(topic.produce(recordAt(Math.floor(place / TOPICS))));
    });
    await Promise.all(appended);
  });
  return (await server.loopDelay()).p99Ms;
}

export const row: Row = { run };
