import assert from "node:assert/strict";
import { crc32 } from "node:zlib";
import {
  decodeBatch,
  emptyBatch,
  getU32,
  hasErasedRecords,
  isEmptiedBatch,
  putU32,
} from "../../src/base/index.ts";
import type { Random } from "../../src/base/index.ts";
import { below } from "../../src/base/index.ts";
import {
  comparePartitions,
  decodeLogStart,
  decodeRemovals,
  DEFAULT_PARTITION,
  ENTRY_TYPE,
  partsOf,
  TopicTable,
} from "../../src/storage/log/index.ts";
import type {
  Entry,
  Erasure,
  Log,
  LogStart,
  PartitionId,
  SideState,
} from "../../src/storage/log/index.ts";

/** The state before the first entry of a log. */
export interface Beginning {
  readonly firstIndex: number;
  readonly previousTerm: number;
  readonly nextOffset: number;
  readonly appendedAt: number;
  readonly logStart: LogStart;
  readonly sum: number;
  /** The encoded topics. */
  readonly topics: Uint8Array;
}

/** A log without a disk: its beginning and all entries since. */
export interface State {
  readonly beginning: Beginning;
  readonly entries: readonly Entry[];
}

export const emptyState: State = {
  beginning: {
    firstIndex: 1,
    previousTerm: 0,
    nextOffset: 0,
    appendedAt: 0,
    logStart: { index: 1, offset: 0, retentionBytes: 0, retentionMs: 0 },
    sum: 0,
    topics: new Uint8Array(0),
  },
  entries: [],
};

/** A state machine whose value depends on every entry and on their order. */
export class Sum implements SideState {
  value = 0;

  apply(entry: Entry): void {
    this.value = sumAfter(this.value, entry);
  }
  encode(): Uint8Array {
    const bytes = new Uint8Array(4);
    putU32(bytes, 0, this.value);
    return bytes;
  }
  restore(bytes: Uint8Array): void {
    this.value = bytes.length === 0 ? 0 : getU32(bytes, 0);
  }
}

/** Like every such state, it does not depend on records, which may be removed or erased. */
function sumAfter(sum: number, entry: Entry): number {
  let after = (Math.imul(sum, 31) ^ entry.index) >>> 0;
  for (const piece of piecesOf(entry)) after = crc32(emptied(piece), after);
  return after;
}

/** The batches of an entry, or its whole payload if it has none. */
function piecesOf({ type, payload }: Entry): Uint8Array[] {
  return type === ENTRY_TYPE.topicRecords ? partsOf(payload).map(({ batch }) => batch) : [payload];
}

/** The header of a batch, without the checksum or size. */
function emptied(piece: Uint8Array): Uint8Array {
  return piece.length < 61 ? piece : emptyBatch(piece).slice().fill(0, 17, 21);
}

/** The erased records after the entry `upToIndex`. */
export function erasuresAt({ beginning, entries }: State, upToIndex: number): Erasure[] {
  const before = new TopicTable();
  before.restore(beginning.topics);
  const later = entries
    .filter(({ type, index }) => type === ENTRY_TYPE.removal && index <= upToIndex)
    .flatMap(({ payload }) => decodeRemovals(payload).erasures);
  return [...before.erasures.all, ...later];
}

/** Compares a batch that was read with the appended one and the erased records. */
export function assertBatch(
  found: Uint8Array | undefined,
  appended: Uint8Array | undefined,
  { id, erasures, what }: { id: PartitionId; erasures: readonly Erasure[]; what: string },
): void {
  assert.ok(found !== undefined && appended !== undefined, `${what} exists`);
  const isErased = (offset: number): boolean =>
    erasures.some(
      (each) => comparePartitions(each, id) === 0 && each.from <= offset && offset < each.to,
    );
  const whole = decodeBatch(appended);
  if (!whole.some(({ offset }) => isErased(offset))) {
    assert.equal(Buffer.compare(found, appended), 0, `${what} is as appended`);
    return;
  }
  const expected = whole.map((record) =>
    isErased(record.offset) ? { ...record, key: null, value: null, headers: [] } : record,
  );
  assert.deepEqual(decodeBatch(found), expected, `${what} has no erased record`);
}

/** The same state with only its first `count` entries. */
export function firstOf(state: State, count: number): State {
  return { ...state, entries: state.entries.slice(0, count) };
}

/** The position after the last entry. */
export function endOf({ beginning, entries }: State): {
  readonly index: number;
  readonly offset: number;
  readonly term: number;
  readonly appendedAt: number;
} {
  const last = entries.at(-1);
  return {
    index: beginning.firstIndex + entries.length,
    offset: last === undefined ? beginning.nextOffset : last.baseOffset + last.recordCount,
    term: last?.term ?? beginning.previousTerm,
    appendedAt: last?.appendedAt ?? beginning.appendedAt,
  };
}

export function logStartOf({ beginning, entries }: State): LogStart {
  const last = entries.findLast(({ type }) => type === ENTRY_TYPE.logStart);
  return last === undefined ? beginning.logStart : decodeLogStart(last.payload);
}

function sumOf({ beginning, entries }: State): number {
  return entries.reduce(sumAfter, beginning.sum);
}

/** A possible content of a log after a crash: this state, with at least `floor` of its entries. */
export interface Candidate {
  readonly state: State;
  readonly floor: number;
}

/** The candidate that matches the log, cut to the log's length. Throws if there is none. */
export function recognise(log: Log, sum: Sum, candidates: readonly Candidate[]): State {
  for (const { state, floor } of candidates) {
    const count = log.lastIndex - state.beginning.firstIndex + 1;
    if (count < floor || count > state.entries.length) continue;
    const found = firstOf(state, count);
    const end = endOf(found);
    const isSame = log.nextOffset === end.offset && log.lastTerm === end.term;
    if (isSame && sum.value === sumOf(found)) return found;
  }
  const allowed = candidates.map(({ state, floor }) => {
    const { firstIndex } = state.beginning;
    const least = endOf(firstOf(state, floor));
    const most = endOf(state);
    return `index ${firstIndex + floor - 1} to ${most.index - 1} (offset ${least.offset} to ${most.offset})`;
  });
  return assert.fail(
    `the log ends after index ${log.lastIndex} ` +
      `(offset ${log.nextOffset}, term ${log.lastTerm}, side state ${sum.value}); ` +
      `allowed: ${allowed.join(" or ")}`,
  );
}

/** Compares the results of all read methods with the model. */
export async function checkWhole(
  log: Log,
  state: State,
  sum: Sum,
  commitIndex: number,
): Promise<void> {
  const end = endOf(state);
  assert.equal(log.lastIndex, end.index - 1, "last index");
  assert.equal(log.nextOffset, end.offset, "next offset");
  assert.equal(log.lastTerm, end.term, "last term");
  assert.equal(log.lastAppendedAt, end.appendedAt, "time of the last entry");
  assert.deepEqual(log.control.logStart, logStartOf(state), "log start");
  assert.equal(sum.value, sumOf(state), "side state");
  assert.ok(log.entries.firstIndex >= state.beginning.firstIndex, "first index");
  await checkEntries(log, state);
  await checkBatches(log, state, commitIndex);
}

async function checkEntries(log: Log, state: State): Promise<void> {
  let index = log.entries.firstIndex;
  while (index <= log.lastIndex) {
    const entries = await log.entries.read(index, { maxBytes: 700 });
    assert.ok(entries.length > 0, `entry ${index} is returned`);
    for (const entry of entries) assertEntryEqual(entry, entryAt(state, index++));
  }
  assert.deepEqual(await log.entries.read(index, { maxBytes: 700 }), [], "no entry after the end");
}

async function checkBatches(log: Log, state: State, commitIndex: number): Promise<void> {
  const erasures = erasuresAt(state, commitIndex);
  const limitOffset = endOf(state).offset;
  const expected = recordsFrom(state, log.records.lowestOffset);
  for (let offset = log.records.lowestOffset; offset < limitOffset;) {
    const batches = await log.records.readBatches(offset, { maxBytes: 700, limitOffset });
    assert.ok(batches.length > 0, `offset ${offset} returns a batch`);
    for (const batch of batches) {
      const entry = expected.shift();
      const what = `the batch at ${offset}`;
      assertBatch(batch, entry?.payload, { id: DEFAULT_PARTITION, erasures, what });
      assert.ok(entry !== undefined);
      offset = entry.baseOffset + entry.recordCount;
    }
  }
  assert.deepEqual(expected, [], "every batch was read");
}

/** Compares a few random reads with the model. */
export async function probe(
  log: Log,
  state: State,
  random: Random,
  commitIndex: number,
): Promise<void> {
  const end = endOf(state);
  const limitOffset = end.offset;
  const lowest = log.records.lowestOffset;
  if (limitOffset > lowest) {
    const offset = lowest + below(random, limitOffset - lowest);
    const [expected] = recordsFrom(state, offset);
    const [batch] = await log.records.readBatches(offset, { maxBytes: 1, limitOffset });
    assert.ok(batch !== undefined && expected !== undefined);
    const erasures = erasuresAt(state, commitIndex);
    const what = `the batch at ${offset}`;
    assertBatch(batch, expected.payload, { id: DEFAULT_PARTITION, erasures, what });
    assertEntryEqual(await log.records.entryAt(offset), expected);
  }
  if (lowest > 0) {
    const below0 = log.records.readBatches(lowest - 1, { maxBytes: 1, limitOffset });
    await assert.rejects(below0, { code: "OFFSET_OUT_OF_RANGE" });
  }
  const index = log.entries.firstIndex - 1 + below(random, end.index - log.entries.firstIndex + 2);
  const term = index === end.index ? undefined : termAt(state, index);
  assert.equal(await log.entries.termAt(index), term, `the term of ${index}`);
  await probeTime(log, state, random);
}

async function probeTime(log: Log, state: State, random: Random): Promise<void> {
  const some = state.entries[below(random, state.entries.length + 1)];
  const time = (some?.appendedAt ?? 0) + below(random, 3) - 1;
  const readable = state.entries.filter(
    ({ type, index }) => type === ENTRY_TYPE.records && index >= log.entries.firstIndex,
  );
  const first = readable.find(({ appendedAt }) => appendedAt >= time);
  const expected = first && Math.max(first.baseOffset, log.records.lowestOffset);
  assert.equal(await log.records.offsetAtTime(time), expected, `the first offset of time ${time}`);
}

/** The entries with records at or above an offset. */
function recordsFrom({ entries }: State, offset: number): Entry[] {
  return entries.filter(
    ({ type, baseOffset, recordCount }) =>
      type === ENTRY_TYPE.records && baseOffset + recordCount > offset,
  );
}

function entryAt({ beginning, entries }: State, index: number): Entry | undefined {
  return entries[index - beginning.firstIndex];
}

function termAt(state: State, index: number): number | undefined {
  const { firstIndex, previousTerm } = state.beginning;
  return index === firstIndex - 1 ? previousTerm : entryAt(state, index)?.term;
}

const FIELDS = ["index", "term", "type", "baseOffset", "appendedAt", "recordCount"] as const;

function assertEntryEqual(found: Entry | undefined, expected: Entry | undefined): void {
  assert.ok(found !== undefined && expected !== undefined, "both entries exist");
  // Compares field by field, because a deep comparison would take most of the time.
  for (const field of FIELDS) assert.equal(found[field], expected[field], field);
  const wanted = piecesOf(expected);
  const pieces = piecesOf(found);
  assert.equal(pieces.length, wanted.length, `batches of ${found.index}`);
  for (const [i, piece] of pieces.entries()) {
    // Other checks notice if records are missing that are neither removed nor erased.
    const whole = wanted[i] as Uint8Array;
    const isChanged = isEmptiedBatch(piece) || hasErasedRecords(piece);
    const isSame = isChanged
      ? Buffer.compare(emptied(piece), emptied(whole)) === 0
      : Buffer.compare(piece, whole) === 0;
    assert.ok(isSame, `payload of ${found.index}`);
  }
}
