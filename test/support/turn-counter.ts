/** Counts events for each turn of the event loop. Tests use it to show that work is paced, without measuring time. */
export class TurnCounter implements Disposable {
  /** The most events in one turn. */
  busiest = 0;
  total = 0;
  /** The turns that have ended so far. */
  turns = 0;
  #inTurn = 0;
  #immediate = setImmediate(() => this.#endTurn());

  count(): void {
    this.total += 1;
    this.busiest = Math.max(this.busiest, ++this.#inTurn);
  }

  [Symbol.dispose](): void {
    clearImmediate(this.#immediate);
  }

  #endTurn(): void {
    this.turns += 1;
    this.#inTurn = 0;
    this.#immediate = setImmediate(() => this.#endTurn());
  }
}
