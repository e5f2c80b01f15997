import { isDeepStrictEqual } from "node:util";
import { decodeBatch, HELD_TOPIC } from "../../src/base/index.ts";
import {
  DEAD_LETTERS,
  emptyState,
  field,
  isHeld,
  isUnfinished,
  replay,
  type StoredState,
} from "../../src/groups/consumers/core/index.ts";
import type { CommittedLog } from "./log.ts";

/**
 * W6: no group stores more lanes than its limits, the records that remain after a deletion give the same
 * groups, lanes, spans and rows as all records, a row's error is in the log, and a group without unfinished
 * records stores no lane and no unfinished job. Only the format of the records comes from the implementation.
 */
export class StateChecker {
  readonly #lanesMax: number;
  readonly #log: CommittedLog;
  readonly #report: (message: string) => void;
  readonly #records: Uint8Array[] = [];
  readonly #state: StoredState = emptyState();
  #lowest = 0;
  #held = { lowest: 0, end: 0 };

  constructor(lanesMax: number, log: CommittedLog, report: (message: string) => void) {
    this.#lanesMax = lanesMax;
    this.#log = log;
    this.#report = report;
  }

  /** Something that only an unfinished record needs. */
  get leftover(): string | undefined {
    const { groups, rows } = this.#state;
    const sources = [...groups.values()].flatMap((group) => [...group.sources.values()]);
    if (sources.some(({ lanes }) => lanes.size > 0)) return "a lane";
    if (sources.some(({ spans }) => (spans.wanted?.rangeCount ?? 0) > 0)) return "a wanted letter";
    const state = rowsIn(this.#state)
      .map((row) => rows.stateOf(row))
      .find(isUnfinished);
    return state && `a ${state} row`;
  }

  appended(batch: Uint8Array): void {
    for (const { offset, value } of decodeBatch(batch)) {
      const record = value ?? new Uint8Array(0);
      this.#records.push(record);
      replay(this.#state, record, offset);
    }
    for (const id of this.#state.groups.keys()) this.#checkLanes(id);
  }

  removedBefore(lowest: number): void {
    if (lowest === this.#lowest) return;
    this.#lowest = lowest;
    const rest = emptyState();
    for (const [at, record] of this.#records.slice(lowest).entries()) {
      replay(rest, record, lowest + at);
    }
    const all = partsOf(this.#state);
    for (const [name, part] of partsOf(rest)) {
      if (isDeepStrictEqual(part, all.get(name))) continue;
      this.#report(`the records from offset ${lowest} on give other ${name} than all records`);
    }
  }

  /** Call it after each change of the log. */
  checkErrors(): void {
    const { lowest = 0, end = 0 } = this.#log.topics.get(HELD_TOPIC)?.partitions[0] ?? {};
    if (lowest === this.#held.lowest && end === this.#held.end) return;
    this.#held = { lowest, end };
    const { rows } = this.#state;
    for (const row of rowsIn(this.#state)) {
      const offset = rows.get(row, field.ERROR);
      if (offset < 0 || (offset >= lowest && offset < end)) continue;
      this.#report(`the error of row ${row} is at ${offset}, outside [${lowest}, ${end})`);
    }
  }

  /** The lanes of held jobs have a limit of their own. */
  #checkLanes(groupId: number): void {
    const { groups, rows } = this.#state;
    const sources = [...(groups.get(groupId)?.sources ?? [])];
    const total = sources.reduce((sum, [, { lanes }]) => sum + lanes.size, 0);
    if (total <= this.#lanesMax) return;
    const held = new Set(
      rowsIn(this.#state)
        .filter((row) => rows.get(row, field.GROUP_ID) === groupId && isHeld(rows.stateOf(row)))
        .map((row) => `${rows.get(row, field.PARTITION)}/${rows.get(row, field.OFFSET)}`),
    );
    let others = 0;
    for (const [partition, { lanes }] of sources) {
      if (partition === DEAD_LETTERS) continue;
      for (const { key, from, count } of lanes.values()) {
        // After a late result, an empty lane no longer shows whether its job was held.
        if (key >= 0 || (count > 0 && !held.has(`${partition}/${from}`))) others += 1;
      }
    }
    if (others > this.#lanesMax || total > 2 * this.#lanesMax) {
      this.#report(`a group stores ${total} lanes, and ${others} of them have no held job`);
    }
  }
}

function rowsIn({ rows }: StoredState): number[] {
  const used: number[] = [];
  for (let row = 0; used.length < rows.size; row++) {
    if (rows.stateOf(row) !== "free") used.push(row);
  }
  return used;
}

/** As plain data, because `isDeepStrictEqual` ignores private fields. */
function partsOf(state: StoredState): Map<string, unknown> {
  const { rows } = state;
  const groups = new Map<number, unknown>();
  const cursors = new Map<string, unknown>();
  const lanes = new Map<string, unknown>();
  const spans = new Map<string, unknown>();
  for (const [id, { value, sources }] of state.groups) {
    groups.set(id, value);
    for (const [partition, source] of sources) {
      cursors.set(`${id}/${partition}`, source.value);
      lanes.set(`${id}/${partition}`, source.lanes);
      for (const [kind, set] of Object.entries(source.spans)) {
        if (set.rangeCount > 0) spans.set(`${id}/${partition}/${kind}`, set.within());
      }
    }
  }
  const stored = new Map(rowsIn(state).map((row) => [row, rows.encode(row)]));
  const parts = { groups, cursors, lanes, spans, rows: stored, clusters: rows.clusters };
  return new Map<string, unknown>(Object.entries(parts));
}
