import assert from "node:assert/strict";
import { connect } from "../../../src/clients/node/index.ts";
import { ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { inPairs, rateOf } from "../../support/statistics.ts";

const WAITS = 10_000;
const JOBS = 100_000;
const RECORD = { value: Buffer.alloc(100, "x") };

/** Each wait that ends is replaced by one for a later job, so their number stays the same. */
async function run(context: RowContext): Promise<RowResult[]> {
  await using server = await AgentServer.start(context.directory);
  await using client = connect(server.address);
  await client.createTopic("jobs");
  const topic = client.topic("jobs");
  await using producer = topic.producer();
  for (let count = 0; count < 2 * JOBS; count++) await producer.send(RECORD);
  await producer.flush();
  let groups = 0;
  const rate = async (waitCount: number): Promise<number> => {
    const group = `group-${++groups}`;
    const over = new AbortController();
    const waits = Array.from({ length: waitCount }, async (_, at) => {
      const offset = (at * JOBS) / waitCount;
      assert.equal((await topic.waitForJob(group, { offset })).state, "finished");
      topic
        .waitForJob(group, { offset: JOBS + offset }, { signal: over.signal })
        .catch(() => undefined);
    });
    await topic.jobState(group, { offset: 0 });
    const worker = topic.consumer(group);
    let handled = 0;
    const handle = (): void => {
      if (++handled === JOBS) void worker.close();
    };
    const perSecond = await rateOf(JOBS, () => worker.run(handle, { concurrency: 100 }));
    await Promise.all(waits);
    over.abort();
    return perSecond;
  };
  const measured = await inPairs(
    pairsOf(context),
    () => rate(WAITS),
    () => rate(0),
  );
  const note =
    "the worker's process waits for every tenth job; the limit is the same worker without waits";
  return [
    ratedAgainst({ row: "worker beside 10,000 waits", unit: "records/s", note }, measured, {
      is: ">=",
      bound: 0.8,
    }),
  ];
}

export const row: Row = { run };
