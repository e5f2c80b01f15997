import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/clients/node/index.ts";
import { AgentCluster } from "../../support/cluster.ts";
import { KafkaSocket } from "../../support/kafka-socket.ts";
import { rated } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { OPERATIONS, TOPICS } from "./turn-operations.ts";

const TURN_MS_MAX = 50;
/** Lets the follower apply what the operation has committed. */
const SETTLE_MS = 300;

/** The longest turn of the event loop during ordinary work, on a leader and a follower whose topic table is nearly full. */
async function run({ directory }: RowContext): Promise<RowResult[]> {
  const settings = { kafkaPort: "auto", kafkaGroupDelay: 500 } as const;
  await using cluster = await AgentCluster.start(directory, 2, settings);
  await using client = connect(cluster.address, { timeoutMs: 120_000 });
  const results: RowResult[] = [];
  for (const operation of OPERATIONS) {
    const leader = await cluster.leader();
    const servers = [leader, ...(await cluster.followers())];
    const longestTurns = async (): Promise<number[]> => {
      await sleep(SETTLE_MS);
      return Promise.all(servers.map((server) => server.takeLongestTurnMs()));
    };
    using kafka = await KafkaSocket.open(await leader.kafkaAddress());
    const timed = async (work: () => Promise<unknown>): Promise<void> => {
      await longestTurns();
      await work();
      const [own = 0, follower = 0] = await longestTurns();
      const row = `${TOPICS} topics, longest turn: ${operation.name}`;
      const note = `main thread; leader ${own.toFixed(0)} ms, follower ${follower.toFixed(0)} ms; ${operation.note}`;
      const goal = { is: "<", bound: TURN_MS_MAX } as const;
      results.push(rated({ row, unit: "ms CPU", note }, Math.max(own, follower), goal));
    };
    await operation.run({ leader, client, kafka, timed });
  }
  return results;
}

export const row: Row = { run };
