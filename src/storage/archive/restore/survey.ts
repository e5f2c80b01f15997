/** Finds out which packs a restore cannot use. */
import { ProglogError } from "#base";
import { commandPorts } from "../catalog/catalog.ts";
import { inParallel } from "../catalog/view.ts";
import { undefinedIfDamaged } from "../packs/cleanup.ts";
import { keyOf, objectBytes } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import { entriesAt, isMissingObject, readObject, readSide } from "../packs/stored.ts";
import type { ReadAccess } from "../packs/stored.ts";
import { type Unreadable, whyUnreadable } from "../cold-source/join-and-restore.ts";
import type { RestorePlan } from "./plan.ts";
import { sizeOf } from "./reading.ts";
import type { Progress, ReadOptions } from "./reading.ts";

/** Describes why a pack is unreadable, and whether its log state (`hasSide`) or its entries are still intact. */
export interface Fault {
  readonly why: Unreadable;
  readonly error: ProglogError;
  readonly hasSide: boolean;
  readonly hasEntries: boolean;
}

export interface Losses {
  /**
   * The packs from the log start on. If the stored log state is unreadable in all of them, earlier packs are included
   * so that the state can be replayed from there.
   */
  readonly packs: readonly Row[];
  readonly faults: ReadonlyMap<Row, Fault>;
}

/** Reads every pack in full, once. Only a full read finds all damage, and therefore all lost records. */
export class Survey {
  readonly #options: ReadOptions;
  /**
   * The result of checking each pack, by object key; undefined means intact. Packs are immutable, so each needs to be
   * checked only once.
   */
  readonly #faults = new Map<string, Fault | undefined>();

  constructor(options: ReadOptions) {
    this.#options = options;
  }

  /**
   * Finds the unreadable packs among those that the plan needs. Returns undefined if all are readable and there are no
   * gaps. Throws if the log state cannot be reconstructed from the remaining packs.
   */
  async lossesOf(
    plan: RestorePlan,
    onProgress?: (progress: Progress) => void,
  ): Promise<Losses | undefined> {
    const packs = plan.view.packs.filter(({ before }) => before.index >= plan.firstIndex);
    await this.#read(packs, onProgress);
    // Replaying the log needs a stored log state to start from. If that state is unreadable in all of these packs, add
    // older packs from before the log start until one has a readable state.
    for (const row of plan.view.packs.slice(0, -packs.length).reverse()) {
      if (packs.some((each) => this.#faults.get(keyOf(each))?.hasSide !== false)) break;
      packs.unshift(row);
      await this.#read([row]);
    }
    const faults = new Map<Row, Fault>();
    let hasGap = plan.firstIndex > plan.logStart;
    for (const [at, row] of packs.entries()) {
      const fault = this.#faults.get(keyOf(row));
      if (fault !== undefined) faults.set(row, fault);
      hasGap ||= at > 0 && packs[at - 1]?.after.index !== row.before.index;
    }
    if (faults.size === 0 && !hasGap) return undefined;
    lastWithState({ packs, faults });
    return { packs, faults };
  }

  async #read(packs: readonly Row[], onProgress?: (progress: Progress) => void): Promise<void> {
    const ports = commandPorts(this.#options);
    const unread = packs.filter((row) => !this.#faults.has(keyOf(row)));
    const totalBytes = sizeOf(unread);
    let doneBytes = 0;
    await inParallel(unread, async (row) => {
      const read = (): Promise<Fault | undefined> => ports.retry(() => faultOf(ports, row));
      // Read again after a fault, because the first download may have been corrupted in transit.
      this.#faults.set(keyOf(row), (await read()) && (await read()));
      doneBytes += objectBytes(row);
      onProgress?.({ doneBytes, totalBytes, index: row.after.index - 1 });
    });
  }
}

/**
 * Returns the last pack whose stored log state is readable, as the starting point for a replay. Undefined if the replay
 * must start from an empty log.
 *
 * Throws if a later pack is frozen (in an offline storage class). Continuing would mean guessing the state after that
 * pack, which permanently discards its records although they are still recoverable.
 */
export function lastWithState({ packs, faults }: Losses): Row | undefined {
  for (const row of packs.toReversed()) {
    const fault = faults.get(row);
    if (fault === undefined || fault.hasSide) return row;
    if (fault.why === "frozen") throw fault.error;
  }
  const first = packs[0] as Row;
  if (first.before.index === 1) return undefined;
  const { message, details } = (faults.get(first) as Fault).error;
  const text = `${message}. No later pack (archived log data) is intact, so nothing can be restored`;
  throw new ProglogError("DATA_LOSS", text, { details });
}

async function faultOf(access: ReadAccess, row: Row): Promise<Fault | undefined> {
  try {
    await readObject(access, row, { frames: () => undefined });
    return undefined;
  } catch (error) {
    const why = whyUnreadable(error);
    const hasParts = why === "lost" && !isMissingObject(error);
    const succeeds = async (read: typeof readEach): Promise<boolean> =>
      hasParts && (await read(access, row).then(() => true, undefinedIfDamaged)) === true;
    const hasSide = await succeeds(readSide);
    const hasEntries = await succeeds(readEach);
    return { why, error: error as ProglogError, hasSide, hasEntries };
  }
}

async function readEach(access: ReadAccess, row: Row): Promise<unknown> {
  let count = 0;
  for await (const entries of entriesOf(access, row)) count += entries.length;
  return count;
}

/** Yields an object's entries from `fromIndex` on. This works even if sections other than `log` are damaged. */
export function entriesOf(
  access: ReadAccess,
  row: Row,
  fromIndex: number = row.before.index,
): ReturnType<typeof entriesAt> {
  const byteRange = { from: 0, to: row.sectionBytes.log };
  return entriesAt(access, row, byteRange, { fromIndex, toIndex: row.after.index - 1 });
}
