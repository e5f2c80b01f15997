import type { Entry, EntryType } from "../../../src/base/index.ts";
import type { Log, PrefixMarker } from "../../../src/storage/log/index.ts";
import type { Damage } from "../driver.ts";
import type { Machine } from "../machine/machine.ts";
import { type Change, type Content, EMPTY } from "../model/content.ts";

export interface Step {
  readonly entry: Entry;
  /** The content once the entry is committed. */
  readonly content: Content;
  /** The value of the entry's record, if it has one. */
  readonly value?: string | undefined;
}

/** The model of a replica's log: all entries from index 1, including deleted ones. */
export class History {
  readonly steps: Step[];
  /** The entries up to this one must survive a restart. */
  durableIndex: number;
  /** The term of the next entry. */
  term: number;

  constructor(steps: Step[] = []) {
    this.steps = steps;
    this.durableIndex = steps.length;
    this.term = steps.at(-1)?.entry.term ?? 1;
  }

  get lastIndex(): number {
    return this.steps.length;
  }

  contentAt(index: number = this.lastIndex): Content {
    return this.steps[index - 1]?.content ?? EMPTY;
  }

  termAt(index: number): number | undefined {
    return index === 0 ? 0 : this.steps[index - 1]?.entry.term;
  }

  /** The entry with a record. */
  indexOf(value: string): number {
    return this.steps.findIndex((step) => step.value === value) + 1;
  }

  entries(fromIndex: number, toIndex: number): Entry[] {
    return this.steps.slice(fromIndex - 1, toIndex).map(({ entry }) => entry);
  }

  add(entry: Entry, change?: Change, value?: string): void {
    const before = this.contentAt();
    this.steps.push({ entry, content: change?.(before) ?? before, value });
  }

  /** A copy that ends at an index, and is durable. */
  upTo(index: number): History {
    return new History(this.steps.slice(0, index));
  }
}

/** A log together with its model. */
export interface ModelledLog {
  readonly machine: Machine;
  readonly log: Log;
  readonly history: History;
  readonly commitIndex: number;
  readonly heldIndex: number;
  readonly damage: Damage | undefined;
  /** Appends an entry to both. */
  put(type: EntryType, payload: Uint8Array, change?: Change, value?: string): void;
  commit(): Promise<void>;
}

/** What a new leader sends to a follower that is far behind. */
export interface Continuation {
  readonly history: History;
  /** The first entry that the follower lacks. */
  readonly fromIndex: number;
  /** A sparse segment, and the state after it. */
  readonly piece: { readonly entries: readonly Entry[]; readonly marker: PrefixMarker } | undefined;
  /** The state after the whole history. */
  readonly marker: PrefixMarker;
}
