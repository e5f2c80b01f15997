import { PeerAbsent } from "../../peers/programs.ts";
import { CONCURRENCY, KEYS } from "../../peers/queues/loads.ts";
import { type BacklogRounds, checkOrder, Side } from "../../peers/queues/side.ts";
import type { SystemName } from "../../peers/queues/systems.ts";
import { ratedAgainst, skipped } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { median } from "../../support/statistics.ts";

interface Contest {
  readonly name: SystemName;
  readonly settings: string;
  /** Our rate is to be at least this multiple. */
  readonly goal: number;
}

const CONTESTS: readonly Contest[] = [
  { name: "pg-boss", settings: "key_strict_fifo in batches, on PostgreSQL", goal: 20 },
  { name: "groupmq", settings: "on Redis with appendfsync always", goal: 5 },
  { name: "BullMQ", settings: "no order by key, on Redis with appendfsync always", goal: 2 },
];

/** Each lasts for about a round. pg-boss becomes slower with a longer backlog. */
const OUR_BACKLOG = 100_000;
const THEIR_BACKLOG = 2 * KEYS;
/**
 * V8 needs about 8,000 calls to compile their code. The peers make several for each record, and our worker
 * one for 64, so it first makes small ones.
 */
const WARM_UP = { concurrency: 4, seconds: 25 } as const;
const WARM_UP_RECORDS = 32_000;
const UNIT = "records/s";

interface Entrant {
  readonly side: Side;
  readonly rounds: BacklogRounds;
}

/** A backlog with many keys, against job queues. In each round, every system has one turn. */
async function run(context: RowContext): Promise<RowResult[]> {
  const seconds = context.quick ? 1.5 : 2;
  const entrants = new Map<SystemName, Entrant>();
  const enter = async (name: SystemName, records: number): Promise<Entrant> => {
    const side = await Side.start(name, context.directory);
    const drain = { concurrency: CONCURRENCY, seconds };
    const entrant = { side, rounds: side.backlog("jobs", { records, keys: KEYS }, drain) };
    entrants.set(name, entrant);
    return entrant;
  };
  try {
    const { side, rounds: ours } = await enter("proglog", OUR_BACKLOG);
    await side.backlog("warm-up", { records: WARM_UP_RECORDS, keys: KEYS }, WARM_UP).run(true);
    const peers: (Entrant | PeerAbsent)[] = [];
    for (const { name } of CONTESTS) peers.push(await enter(name, THEIR_BACKLOG).catch(absence));
    for (let round = 0; round <= pairsOf(context); round++) {
      for (const { rounds } of entrants.values()) await rounds.run(round === 0);
    }
    checkOrder(ours);
    return CONTESTS.map((contest, at) =>
      resultOf(contest, ours, peers[at] as Entrant | PeerAbsent, seconds),
    );
  } finally {
    for (const { side } of entrants.values()) await side[Symbol.asyncDispose]();
  }
}

function absence(error: unknown): PeerAbsent {
  if (error instanceof PeerAbsent) return error;
  throw error;
}

function resultOf(
  { name, settings, goal }: Contest,
  ours: BacklogRounds,
  peer: Entrant | PeerAbsent,
  seconds: number,
): RowResult {
  const row = `consumer, ${KEYS} keys, against ${name}`;
  if (peer instanceof PeerAbsent) return skipped({ row, unit: UNIT }, `>= ${goal}x`, peer.message);
  const { rates, misordered, usage } = peer.rounds;
  const { otherNode } = peer.side;
  const node = otherNode === undefined ? "" : `, its client on Node ${otherNode}, which it needs`;
  const note =
    `${CONCURRENCY} handlers that do nothing, for up to ${seconds} s a round, until the last result is acknowledged; ` +
    `a backlog of ${OUR_BACKLOG}, after ${WARM_UP_RECORDS} records in small calls as a further warm-up; ${name}: of ${THEIR_BACKLOG}, ${settings}${node}; ` +
    `out of order: ${ours.misordered}, ${name} ${misordered}; ` +
    `processor time a record, client + server: ${String(ours.usage)}, ${name} ${String(usage)}`;
  const ratio = median(ours.rates.map((rate, round) => rate / (rates[round] ?? NaN)));
  const measured = { value: median(ours.rates), limit: median(rates), ratio };
  return ratedAgainst({ row, unit: UNIT, note }, measured, { is: ">=", bound: goal });
}

export const row: Row = { run };
