interface EntryId {
  readonly index: number;
  readonly term: number;
  readonly previousTerm: number;
}

/** Finds the committed entries among those in the messages between replicas, and applies them in order. */
export abstract class CommittedChain<Facts> {
  /** The last entry that is known to be committed. */
  index = 0;
  /** By index and term. */
  readonly #sent = new Map<string, { previousTerm: number; facts: Facts | undefined }>();
  /** The term of the entry that was sent with each index; undefined if there were several. */
  readonly #onlyTerms = new Map<number, number | undefined>();

  /** A replica sends an entry to another one. `read` is called for unknown entries only. */
  sent({ index, term, previousTerm }: EntryId, read: () => Facts | undefined): void {
    const key = `${index}/${term}`;
    if (this.#sent.has(key)) return;
    this.#sent.set(key, { previousTerm, facts: read() });
    this.#onlyTerms.set(index, this.#onlyTerms.has(index) ? undefined : term);
  }

  /**
   * A replica in `term` has this commit index. The leader of that term has all entries up to there, so if
   * it has made one at the index, that is the committed one. A leader that was paused can commit entries and
   * learn of the next term in one step. They were sent before, so if only one has the index, it is that one.
   */
  committed(commitIndex: number, term: number): void {
    const lastTerm = this.#onlyTerms.get(commitIndex) ?? term;
    const entries: (Facts | undefined)[] = [];
    for (let index = commitIndex, at = lastTerm; index > this.index; index--) {
      const entry = this.#sent.get(`${index}/${at}`);
      if (entry === undefined) return;
      entries.push(entry.facts);
      at = entry.previousTerm;
    }
    for (const facts of entries.reverse()) {
      this.index += 1;
      if (facts !== undefined) this.apply(facts);
    }
  }

  /** The entry at `index`. */
  protected abstract apply(facts: Facts): void;
}
