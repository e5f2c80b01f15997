import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/clients/node/index.ts";
import { ratedAgainst } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { paired } from "../../support/statistics.ts";

const TOPICS = 10_000;
/** One client's share of the groups. */
const GROUPS = 4_000;
const AT_ONCE = 200;
/** Retention has read the first record of every topic by then. */
const SETTLE_MS = 120_000;

/** Every topic has an unfinished record. Without `keep`, only a long retention lets it stay. */
async function fill({ address }: AgentServer, keepUnfinished: boolean): Promise<void> {
  await using client = connect(address);
  const add = async (number: number): Promise<void> => {
    const name = `jobs-${number}`;
    await client.createTopic(name, {
      retention: { ms: keepUnfinished ? 1_000 : 86_400_000, keepUnfinished },
    });
    await client.topic(name).produce({ value: "job" });
    if (number >= GROUPS) return;
    const init = {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: '{"max_leases":0}',
    };
    const response = await fetch(`http://${address}/v1/work?topic=${name}&group=mailer`, init);
    const text = await response.text();
    if (!response.ok) throw new Error(text);
  };
  for (let first = 0; first < TOPICS; first += AT_ONCE) {
    await Promise.all(Array.from({ length: AT_ONCE }, (_, at) => add(first + at)));
  }
}

async function run({ directory, quick }: RowContext): Promise<RowResult[]> {
  await using keeping = await AgentServer.start(join(directory, "keep"));
  await using deleting = await AgentServer.start(join(directory, "delete"));
  await Promise.all([fill(keeping, true), fill(deleting, false)]);
  await sleep(SETTLE_MS);
  const minutes = quick ? 1 : 3;
  const idleMs = async (server: AgentServer): Promise<number> => {
    const { cpuSeconds } = server;
    await sleep(60_000 * minutes);
    return (1_000 * (server.cpuSeconds - cpuSeconds)) / minutes;
  };
  const measured = paired(...(await Promise.all([idleMs(keeping), idleMs(deleting)])));
  const note = `each topic holds an unfinished record beyond its retention, and ${GROUPS} have a group; the limit is the same without the setting`;
  const named = {
    row: "idle with 10,000 topics that keep unfinished records",
    unit: "ms CPU/min",
    note,
  };
  return [ratedAgainst(named, measured, { is: "<=", bound: 1.2 })];
}

export const row: Row = { run };
