import { setTimeout as sleep } from "node:timers/promises";
import { below, seededRandom } from "../../../src/base/index.ts";
import { ClusterClient } from "../../../src/clients/node/index.ts";
import { Acks } from "../support/acks.ts";
import { clusterWriter } from "../support/cluster-writers.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { Journal } from "../support/journal.ts";
import { endAsPromised } from "../support/leader-kills.ts";

const WRITERS = 3;
/** The number of acknowledgements of each writer after a transfer that are still measured. */
const ACKS_AFTER = 20;
/** The time until a restarted server is idle. */
const SETTLE_MS = 500;

export interface LeaderTransfers {
  readonly acknowledged: number;
  /** Calls with an unknown outcome. A regular shutdown should cause none. */
  readonly unanswered: number;
  readonly refused: number;
  /**
   * The longest time without an acknowledgement for each writer and each transfer, in ascending
   * order.
   */
  readonly byCommandMs: readonly number[];
  readonly bySignalMs: readonly number[];
}

/**
 * Repeatedly transfers the leadership, with clients that know all servers: alternately by the
 * operator's command, and by a shutdown of the leader.
 */
export async function transferLeaders(
  folder: string,
  transfers: number,
  seed: number,
): Promise<LeaderTransfers> {
  const random = seededRandom(seed);
  const journal = new Journal();
  const byCommandMs: number[] = [];
  const bySignalMs: number[] = [];
  await using cluster = await ClusterProcesses.start({ folder });
  const { addresses } = cluster;
  await using operator = new ClusterClient(addresses.join(","));
  const over = new AbortController();
  const { signal } = over;
  const acks = Array.from({ length: WRITERS }, () => new Acks());
  const writing = acks.map(({ take }, i) =>
    clusterWriter({ addresses, journal, signal, name: `w${i}`, onAck: take }),
  );
  /** The longest gap of each writer that `move` caused. */
  const gaps = async (move: () => Promise<unknown>): Promise<number[]> => {
    await Promise.all(acks.map((one) => one.more(ACKS_AFTER)));
    await sleep(below(random, 200));
    for (const one of acks) one.restart();
    await move();
    await Promise.all(acks.map((one) => one.more(ACKS_AFTER)));
    return acks.map(({ longestMs }) => longestMs);
  };
  try {
    for (let n = 0; n < transfers; n++) {
      if (n % 2 === 0) {
        byCommandMs.push(...(await gaps(() => operator.ask("TransferLeadership", { to: "" }))));
        continue;
      }
      const leader = await cluster.leader();
      bySignalMs.push(...(await gaps(() => cluster.end(leader, "SIGTERM"))));
      await cluster.run(leader);
      await sleep(SETTLE_MS);
    }
  } finally {
    over.abort();
    await Promise.all(writing);
  }
  await endAsPromised(cluster, journal);
  const { acknowledged, unanswered, refused } = journal;
  for (const list of [byCommandMs, bySignalMs]) list.sort((a, b) => a - b);
  return { acknowledged, unanswered, refused, byCommandMs, bySignalMs };
}
