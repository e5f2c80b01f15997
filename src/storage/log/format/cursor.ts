/** A position between two entries. */
export interface Cursor {
  /** The index and base offset of the next entry. */
  readonly index: number;
  readonly offset: number;
  /** The term and timestamp of the previous entry. */
  readonly term: number;
  readonly appendedAt: number;
}

/** Consecutive entries of one term, from `fromIndex` to the next run. */
export interface TermRun {
  readonly fromIndex: number;
  readonly term: number;
}
