/** After the archived entries are restored, appends entries that apply later erasures and abort open transactions. */
import { BASE_LEVEL, DEFAULT_TOPIC_ID, ENTRY_TYPE, hasCode, ProglogError, putU32 } from "#base";
import type { EntryType, Observer } from "#base";
import {
  encodeEnd,
  encodeRemovals,
  erasedRangesMax,
  erasuresIn,
  forgottenIndexIn,
  nextAppendedAt,
  REMOVALS_MAX,
  successorOf,
} from "#storage/log";
import type { KnownErasure, Log } from "#storage/log";
import { erasureTable } from "../packs/cleanup.ts";
import { isSparse } from "../packs/row.ts";
import { readErasures, readSide, readSideAfter } from "../packs/stored.ts";
import type { Link } from "./chain.ts";
import type { RestorePlan } from "./plan.ts";
import { Reading } from "./reading.ts";
import type { ReadOptions } from "./reading.ts";

export interface LaterErasuresOptions extends ReadOptions {
  readonly plan: RestorePlan;
  /** The restored log. It must already be at `BASE_LEVEL` and in a new Raft term, with this server as the only voter. */
  readonly log: Log;
  readonly nowMs: number;
  readonly observer?: Observer | undefined;
}

/**
 * Appends to the restored log the erasures that happened after the restore target. They are durable when this resolves.
 *
 * The content of an erased record is gone even if the target precedes the erasure. Without an erasure entry in the log,
 * the record would look as if it had been appended empty, and consumers would receive it instead of skipping it.
 */
export async function appendLaterErasures(options: LaterErasuresOptions): Promise<void> {
  const { log, nowMs, observer } = options;
  const warn = ({ code, message }: ProglogError): void => {
    const reason = `${message}. The restore will continue, but consumers may receive erased records as empty records`;
    observer?.log("warn", "archive.failed", { task: "restore", code, reason });
  };
  // Clamp each range to the end of the restored partition. New records will reuse the later offsets, and must not be
  // erased.
  const erasures = erasureTable(await erasuresAfter(options, warn)).all.flatMap((erasure) => {
    const records = erasure.topicId === DEFAULT_TOPIC_ID ? log : log.topics.partition(erasure);
    const to = Math.min(erasure.to, records?.nextOffset ?? 0);
    return erasure.from < to ? [{ ...erasure, to }] : [];
  });
  const isReadable = (erasure: KnownErasure): boolean =>
    erasure.to >
    (erasure.topicId === DEFAULT_TOPIC_ID
      ? log.control.logStart.offset
      : (log.topics.partition(erasure)?.lowestOffset ?? 0));
  const capacity = erasedRangesMax - log.topics.erasures.count;
  // The log can track only `erasedRangesMax` erasure ranges. If there are more, first drop the ranges below their
  // partition's lowest offset, because no consumer can read those records anyway.
  if (erasures.length > capacity) {
    erasures.sort((a, b) => Number(isReadable(b)) - Number(isReadable(a)));
  }
  if (erasures.splice(capacity).some(isReadable)) {
    const message = `the restored log exceeds the limit of ${erasedRangesMax} ranges of erased records`;
    warn(new ProglogError("RESOURCE_EXHAUSTED", message));
  }
  if (erasures.length === 0) return;
  for (let at = 0; at < erasures.length; at += REMOVALS_MAX) {
    appendTo(
      log,
      nowMs,
      ENTRY_TYPE.removal,
      encodeRemovals([], erasures.slice(at, at + REMOVALS_MAX)),
    );
  }
  await log.sync();
}

/**
 * Returns the erasures that were appended after the restore target. `head` lists an erasure only until the affected
 * packs have been rewritten, so this also searches the packs after the target.
 */
async function erasuresAfter(
  options: LaterErasuresOptions,
  warn: (error: ProglogError) => void,
): Promise<KnownErasure[]> {
  const { index, view } = options.plan;
  const reading = new Reading(options, view);
  const found = [view.erasures];
  let isWarned = false;
  for (let next = index + 1; next < view.nextIndex;) {
    const readNext = async (): Promise<void> => {
      const link = reading.chain.from(next);
      if (link === undefined) return;
      found.push(await erasuresUpTo(reading, link, next));
      if (isWarned || !(await lacksErasures(reading, link, next))) return;
      isWarned = true;
      const message =
        "some erasures made after the restore target are no longer recorded, because that part of the log has been merged";
      warn(new ProglogError("DATA_LOSS", message));
    };
    // Damage after the target does not prevent a restore.
    await reading.run(readNext).catch((error: unknown) => {
      if (!hasCode(error, "DATA_LOSS")) throw error;
      warn(error);
    });
    next = reading.chain.from(next)?.row.after.index ?? view.nextIndex;
  }
  return [...found, reading.view.erasures].flat().filter((erasure) => erasure.index > index);
}

/**
 * Whether erasures appended at or after `fromIndex` may be missing from this pack. That can happen only in a sparse
 * pack, where a merge may have dropped an erasure's entry. The erasure is then recorded only in the pack's final log
 * state. But the log eventually discards finished erasures from its state, so it may be missing there too.
 */
async function lacksErasures(reading: Reading, { row }: Link, fromIndex: number): Promise<boolean> {
  return isSparse(row) && forgottenIndexIn((await readSideAfter(reading, row)).state) >= fromIndex;
}

/**
 * Returns the erasures that were appended from `fromIndex` to the end of a pack, and possibly earlier ones. If the
 * archive has a gap before the pack, the erasures appended in that gap are taken from the log state stored in the pack.
 */
async function erasuresUpTo(
  reading: Reading,
  { row, firstIndex, logStartAfter }: Link,
  fromIndex: number,
): Promise<readonly KnownErasure[]> {
  const { chain } = reading;
  // Erasures in tail objects are already included in `view.erasures`.
  if (row.kind !== "pack") return [];
  const inGap = firstIndex > fromIndex ? erasuresIn((await readSide(reading, row)).state) : [];
  if (row.erasureCount === 0) return inGap;
  // Avoid downloading this whole pack if possible. The log state stored at the start of the next pack is much smaller,
  // and lists all erasures from the log start on. That list may be incomplete if the log has dropped finished erasure
  // ranges from its state, which `forgottenIndexIn` detects.
  const next = chain.with(row.after.index)?.row;
  const isUsable = next?.kind === "pack" && logStartAfter <= firstIndex;
  const state = isUsable ? (await readSide(reading, next)).state : undefined;
  const own =
    state !== undefined && forgottenIndexIn(state) < firstIndex
      ? erasuresIn(state)
      : await readErasures(reading, row);
  return [...inGap, ...own];
}

/**
 * Aborts the transactions that are open at the end of a restored log, as their timeouts would. They must not commit:
 * their producers belong to the original cluster, and may have written records that never reached the archive.
 *
 * The log must already be in a new Raft term, with this server as the only voter. The abort entries are durable when
 * this resolves.
 */
export async function abortOpenTransactions(log: Log, nowMs: number): Promise<void> {
  const { topics } = log;
  const { term } = log.hardState;
  for (const row of [...topics.transactions.open]) {
    const appendedAt = nextAppendedAt(nowMs, log.lastAppendedAt);
    const { producer: previous } = row;
    const next = successorOf(previous);
    const payload = encodeEnd(topics, row, { result: "abort", next, previous, term, appendedAt });
    appendTo(log, nowMs, ENTRY_TYPE.transaction, payload);
  }
  await log.sync();
}

/** Call this once the restored log is in its new Raft term, before the restore appends any other entry. */
export function raiseToBaseLevel(log: Log, nowMs: number): void {
  if (log.control.featureLevel >= BASE_LEVEL) return;
  const payload = new Uint8Array(4);
  putU32(payload, 0, BASE_LEVEL);
  appendTo(log, nowMs, ENTRY_TYPE.featureLevel, payload);
}

export function appendTo(log: Log, nowMs: number, type: EntryType, payload: Uint8Array): void {
  log.append({
    index: log.lastIndex + 1,
    term: log.hardState.term,
    type,
    baseOffset: log.nextOffset,
    appendedAt: nextAppendedAt(nowMs, log.lastAppendedAt),
    recordCount: 0,
    payload,
  });
}
