import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/clients/node/index.ts";
import { DelayLoads } from "../../peers/queues/delay-loads.ts";
import { openProglog } from "../../peers/queues/proglog.ts";
import { Side } from "../../peers/queues/side.ts";
import { AgentCluster } from "../../support/cluster.ts";
import { rated, type RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";

const TOPIC = "later";
const PART_RECORDS = 20_000;
const REST_MS = 5_000;
const DELAY_MS = 1_000;
/** The leader is killed so long before the record is due. */
const KILL_AHEAD_MS = 50;

/** What many pending records cost. */
async function run({ directory, quick }: RowContext): Promise<RowResult[]> {
  return [
    await failover(directory, quick ? 20_000 : 1_000_000),
    await memory(directory, quick ? 100_000 : 10_000_000),
  ];
}

async function memory(directory: string, records: number): Promise<RowResult> {
  await using side = await Side.start("proglog", directory);
  const used = async (): Promise<number> => {
    await side.delayed("lateness", { perSecond: 100, seconds: 1 });
    await sleep(REST_MS);
    return side.serverMB;
  };
  const beforeMB = await used();
  await side.delayed("park", records);
  const note = `resident, ${REST_MS / 1_000} s after the release of 100 others; beyond the ${Math.round(beforeMB)} MB without them`;
  return rated(
    { row: `memory for ${records} pending records`, unit: "MB", note },
    (await used()) - beforeMB,
    { is: "<=", bound: 150 },
  );
}

async function failover(directory: string, records: number): Promise<RowResult> {
  await using cluster = await AgentCluster.start(directory);
  const port = Number((await cluster.leader()).address.split(":").at(-1));
  const loads = new DelayLoads(await openProglog({ port, folder: directory }, TOPIC));
  for (let parked = 0; parked < records; parked += PART_RECORDS) {
    // An election fails the running calls, and a few more pending records do no harm.
    await loads.park(PART_RECORDS).catch(() => loads.park(PART_RECORDS));
  }
  const leader = await cluster.leader();
  const [follower] = await cluster.followers();
  await using client = connect(`ipv4:${follower?.address}`);
  const topic = client.topic(TOPIC);
  const { at } = await topic.produce({ value: "first" }, { delayMs: DELAY_MS });
  await sleep(at.getTime() - KILL_AHEAD_MS - Date.now());
  process.kill(leader.pid, "SIGKILL");
  const killedMs = Date.now();
  for await (const { timestampMs } of topic.records({ follow: true, limit: 1 })) {
    if (timestampMs <= killedMs) throw new Error("the record was released before the kill");
  }
  const row = `first release after the leader's kill, ${records} pending`;
  const note =
    "three servers; from SIGKILL until a reader at another server has the record; one run";
  return rated({ row, unit: "s", note }, (Date.now() - killedMs) / 1_000, { is: "<=", bound: 5 });
}

export const row: Row = { run };
