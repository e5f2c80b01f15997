import type { Violation } from "../../sim/checkers/index.ts";
import { isAlone } from "./faults/stage.ts";
import type { FaultEvent } from "./faults/stage.ts";
import type { Histories } from "./load/histories.ts";
import type { Journal } from "./load/journal.ts";
import { type Minimum, perMinute } from "./minimums.ts";
import type { Leadership } from "./watch.ts";

export interface Figures {
  readonly stormSeconds: number;
  /** The part of it with a repair or a spell, and no other fault. */
  readonly repairSeconds: number;
  readonly appends: number;
  readonly acknowledged: number;
  readonly acknowledgedIdempotent: number;
  readonly acknowledgedPlain: number;
  readonly acknowledgedConditional: number;
  /** Records of appends to several topics. */
  readonly acknowledgedAtomic: number;
  /** In topics other than `default`. */
  readonly acknowledgedInTopics: number;
  /** How often a topic was created, deleted and created again. */
  readonly topicsRecreated: number;
  /** Records whose content was erased. */
  readonly erased: number;
  /** The rounds of compaction that readers noticed, and the records that they found removed. */
  readonly compactions: number;
  readonly compacted: number;
  /** Acknowledged or rejected. */
  readonly answeredConditional: number;
  readonly refused: number;
  readonly unknown: number;
  readonly reads: number;
  readonly linearizableReads: number;
  readonly leaderChanges: number;
  readonly faults: number;
  readonly faultKinds: number;
  readonly longestGapMs: number;
  readonly healedMs: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** The figures of one second, for the diagram. */
export interface SecondRow {
  readonly acknowledged: number;
  readonly refused: number;
  readonly unknown: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** The result of a run. */
export interface Outcome {
  readonly seed: number;
  readonly minutes: number;
  readonly replicas: number;
  readonly bug: string | undefined;
  /** The command that repeats the run. */
  readonly command: string;
  readonly wires: string;
  /** Kinds of faults that this machine does not support, with what it lacks. */
  readonly missing: Readonly<Record<string, string>>;
  readonly figures: Figures;
  /** The figures of the features, and the longest waits. */
  readonly counts: Readonly<Record<string, number>>;
  readonly faultCounts: Readonly<Record<string, number>>;
  readonly violations: readonly Violation[];
  readonly events: readonly FaultEvent[];
  readonly leaderships: readonly Leadership[];
  readonly seconds: readonly SecondRow[];
}

/** A quantile of the values; 0 if there are none. */
export function quantile(values: readonly number[], share: number): number {
  const sorted = values.toSorted((a, b) => a - b);
  return Math.round((sorted[Math.max(0, Math.ceil(sorted.length * share) - 1)] ?? 0) * 10) / 10;
}

export function secondRows(journal: Journal): SecondRow[] {
  return journal.seconds.map(({ acknowledged, refused, unknown, latenciesMs }) => ({
    acknowledged,
    refused,
    unknown,
    p50Ms: quantile(latenciesMs, 0.5),
    p99Ms: quantile(latenciesMs, 0.99),
  }));
}

export interface Measured {
  readonly stormSeconds: number;
  readonly healedMs: number;
  readonly events: readonly FaultEvent[];
  readonly leaderships: readonly Leadership[];
}

export function figuresOf(histories: Histories, measured: Measured): Figures {
  const { stormSeconds, healedMs, events, leaderships } = measured;
  const { journal, all, default: main, recreated, compacted } = histories;
  const latenciesMs = journal.seconds.flatMap((second) => second.latenciesMs);
  const repairsMs = events
    .filter(({ track }) => isAlone(track))
    .map(({ beganMs, endedMs = beganMs }) => endedMs - beganMs);
  const { idempotent, plain, conditional, atomic } = journal.tally;
  return {
    stormSeconds: Math.round(stormSeconds),
    repairSeconds: Math.round(repairsMs.reduce((sum, ms) => sum + ms, 0) / 1_000),
    appends: journal.appends,
    acknowledged: journal.acknowledged,
    acknowledgedIdempotent: idempotent,
    acknowledgedPlain: plain,
    acknowledgedConditional: conditional,
    acknowledgedAtomic: atomic,
    acknowledgedInTopics: journal.acknowledged - main.acknowledged.size,
    topicsRecreated: recreated.reduce((sum, topic) => sum + topic.recreations, 0),
    erased: all.reduce((sum, { erasedCount }) => sum + erasedCount, 0),
    compactions: compacted.reduce((sum, { rounds }) => sum + rounds, 0),
    compacted: compacted.reduce((sum, { removedCount }) => sum + removedCount, 0),
    answeredConditional: conditional + journal.mismatches,
    refused: journal.refused,
    unknown: journal.unknown,
    reads: journal.reads,
    linearizableReads: journal.freshReads,
    leaderChanges: Math.max(0, leaderships.length - 1),
    faults: events.length,
    faultKinds: new Set(events.map(({ kind }) => kind)).size,
    longestGapMs: Math.round(journal.longestGapMs),
    healedMs: Math.round(healedMs),
    p50Ms: quantile(latenciesMs, 0.5),
    p99Ms: quantile(latenciesMs, 0.99),
  };
}

/** Low enough for a busy machine; an idle one has a hundred times as many. */
const ACKS_PER_SECOND_MIN = 2;
const FRESH_READS_PER_SECOND_MIN = 0.3;
const ACKED_SHARE_MIN = 0.2;
const SECONDS_PER_LEADER_MAX = 30;
const SECONDS_PER_KIND_MAX = 12;
const SECONDS_PER_RECREATION_MAX = 60;
const SECONDS_PER_COMPACTION_MAX = 30;
const APPENDS_PER_KIND_MIN = perMinute(10);
const ERASED_MIN = perMinute(0.3);

function shortfall(what: string, count: number, min: number): Violation[] {
  if (count >= min) return [];
  const message = `too little happened: ${count} ${what}, but at least ${min} are required`;
  return [{ rule: "V1", message }];
}

/** V1 for the counts of one feature. */
export function checkMinimums(
  needs: Readonly<Record<string, Minimum>>,
  counts: Readonly<Record<string, number>>,
  minutes: number,
): Violation[] {
  return Object.entries(needs).flatMap(([name, minimum]) =>
    shortfall(name, counts[name] ?? 0, minimum(minutes)),
  );
}

/** V1: a run with too few events for its length proves nothing. */
export function checkVacuity(
  figures: Figures,
  kindsPossible: number,
  needed: Readonly<Record<string, number>> = {},
): Violation[] {
  const violations: Violation[] = [];
  const { stormSeconds, appends, leaderChanges, faultKinds, linearizableReads } = figures;
  const need = (what: string, is: number, min: number): void => {
    violations.push(...shortfall(what, is, min));
  };
  const minutes = stormSeconds / 60;
  need("acknowledged appends", figures.acknowledged, Math.ceil(stormSeconds * ACKS_PER_SECOND_MIN));
  // Appends with an expected offset are mostly rejected, because the writers compete.
  const free = appends - figures.refused;
  need("of the appends acknowledged", figures.acknowledged, Math.ceil(free * ACKED_SHARE_MIN));
  need("idempotent ones", figures.acknowledgedIdempotent, APPENDS_PER_KIND_MIN(minutes));
  need("plain ones", figures.acknowledgedPlain, APPENDS_PER_KIND_MIN(minutes));
  // A rejection because of the offset counts as an answer.
  need("conditional ones answered", figures.answeredConditional, APPENDS_PER_KIND_MIN(minutes));
  need("records in topics", figures.acknowledgedInTopics, APPENDS_PER_KIND_MIN(minutes));
  need(
    "records of appends to several topics",
    figures.acknowledgedAtomic,
    APPENDS_PER_KIND_MIN(minutes),
  );
  const recreations = Math.floor(stormSeconds / SECONDS_PER_RECREATION_MAX);
  need("topics created again", figures.topicsRecreated, recreations);
  need("erased records", figures.erased, ERASED_MIN(minutes));
  const compactions = Math.floor(stormSeconds / SECONDS_PER_COMPACTION_MAX);
  need("rounds of compaction", figures.compactions, compactions);
  const freshReads = Math.ceil(stormSeconds * FRESH_READS_PER_SECOND_MIN);
  need("linearizable reads", linearizableReads, freshReads);
  const leaders = Math.floor((stormSeconds - figures.repairSeconds) / SECONDS_PER_LEADER_MAX);
  need("changes of the leader", leaderChanges, leaders);
  const kinds = Math.min(kindsPossible, Math.floor(stormSeconds / SECONDS_PER_KIND_MAX));
  need("kinds of faults", faultKinds, kinds);
  for (const [what, count] of Object.entries(needed)) need(what, count, 1);
  return violations;
}
