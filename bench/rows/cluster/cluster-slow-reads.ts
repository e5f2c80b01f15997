import { randomBytes } from "node:crypto";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Client } from "../../../src/clients/node/index.ts";
import { Child } from "../../processes/child.ts";
import { AgentCluster, only } from "../../support/cluster.ts";
import { paced } from "../../support/pace.ts";
import { ratedAgainst, told } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import type { AgentServer } from "../../support/servers.ts";
import { median, percentile } from "../../support/statistics.ts";

const PROTOCOLS = ["Kafka", "gRPC", "HTTP"] as const;
const BACKLOG = { topic: "events", partitions: 10, records: 60, consumers: 50 };
const READ_DELAY_MS = 160;
const APPENDS_PER_SECOND = 100;
/** Only reads of files stop in the tracer, so writes and sockets keep their speed. */
const SLOW_READS =
  `strace -D -f --seccomp-bpf -o /dev/null -e trace=pread64,preadv -e inject=pread64,preadv:delay_enter=${READ_DELAY_MS * 1_000}`.split(
    " ",
  );

/** The latency of appends and of a short read while consumers catch up from a disk on which only reads are slow. */
async function run({ directory, quick }: RowContext): Promise<RowResult[]> {
  await using cluster = await AgentCluster.start(
    join(directory, "cluster"),
    3,
    { kafkaPort: "auto" },
    { wrapper: SLOW_READS },
  );
  const leader = await cluster.leader();
  await using client = only(leader);
  await fill(client);
  const { term } = await client.servers();
  const seconds = quick ? 8 : 30;
  await appendP99Ms(client, seconds);
  const results: RowResult[] = [];
  for (const protocol of PROTOCOLS) {
    results.push(...(await measure(leader, client, protocol, seconds)));
  }
  if ((await client.servers()).term !== term) throw new Error("the reads have caused an election");
  return results;
}

async function fill(client: Client): Promise<void> {
  const { topic, partitions, records } = BACKLOG;
  await client.topic("quiet", { create: true }).produce({ value: "old" });
  await client.createTopic("orders");
  await client.createTopic(topic, { partitions });
  const value = randomBytes(100_000);
  for (let n = 0; n < records * partitions; n++) {
    await client.topic(topic, { partition: n % partitions }).produce({ value });
  }
}

async function measure(
  leader: AgentServer,
  client: Client,
  protocol: (typeof PROTOCOLS)[number],
  seconds: number,
): Promise<RowResult[]> {
  const consumers = await Child.start("replaying-consumers");
  try {
    await consumers.call("receivedBytes");
    const limit = await appendP99Ms(client, seconds);
    const aloneMs = await shortReadMs(client);
    const address = protocol === "Kafka" ? await leader.kafkaAddress() : leader.address;
    await consumers.call("start", { ...BACKLOG, protocol, address });
    await sleep(2_000);
    const value = await appendP99Ms(client, seconds);
    const besideMs = await shortReadMs(client);
    const bytes = (await consumers.call("receivedBytes")) as number;
    if (bytes === 0) throw new Error(`the consumers have received nothing over ${protocol}`);
    const load = `${BACKLOG.consumers} ${protocol} consumers on a slow disk`;
    const note = `each read is delayed by ${READ_DELAY_MS} ms, and the consumers got ${Math.round(bytes / 1e6)} MB; the limit is without them`;
    return [
      ratedAgainst(
        { row: `append p99 beside ${load}`, unit: "ms", note },
        { value, limit, ratio: value / limit },
        { is: "<=", bound: 1.5 },
      ),
      told({ row: `short read beside ${load}`, unit: "ms" }, besideMs, aloneMs),
    ];
  } finally {
    await consumers.kill();
    // A large read of the same topic waits behind those that the consumers have left.
    for await (const _ of client.topic(BACKLOG.topic, { partition: 0 }).records({ limit: 20 }));
  }
}

async function appendP99Ms(client: Client, seconds: number): Promise<number> {
  const orders = client.topic("orders");
  const times: Promise<number>[] = [];
  await paced(
    APPENDS_PER_SECOND,
    seconds,
    () => void times.push(timeOf(() => orders.produce({ value: "order" }))),
  );
  return percentile(await Promise.all(times), 0.99);
}

async function shortReadMs(client: Client): Promise<number> {
  const times: number[] = [];
  for (let n = 0; n < 5; n++) {
    times.push(
      await timeOf(async () => {
        for await (const _ of client.topic("quiet").records());
      }),
    );
  }
  return median(times);
}

async function timeOf(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return performance.now() - startMs;
}

export const row: Row = { run };
