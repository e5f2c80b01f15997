import type { Change, Content } from "../model/content.ts";
import { Timeline } from "../model/timeline.ts";
import { Violation } from "../violation.ts";

/** One order in which the running changes may have taken effect. */
interface Candidate {
  readonly content: Content;
  /** The running changes that are part of `content`, each with the content before it. */
  readonly applied: ReadonlyMap<Change, Content>;
}

/**
 * Tracks what a log may contain while changes overlap. Each change takes effect atomically between its call and its
 * response, and the response rules out the orders that contradict it.
 */
export class Linearizer {
  readonly timeline: Timeline = new Timeline();
  readonly #running = new Set<Change>();
  #candidates: readonly Candidate[] = [];

  constructor(contents: readonly Content[]) {
    this.restrictTo(contents);
  }

  /** Call this only while no change is running. */
  restrictTo(contents: readonly Content[]): void {
    this.#publish(contents.map((content) => ({ content, applied: new Map() })));
  }

  begin(change: Change): void {
    this.#running.add(change);
    const extended = this.#candidates.flatMap((each) => this.#ordersFrom(each, change));
    this.#publish([...this.#candidates, ...extended]);
  }

  /** `fits` gets the content before the change, or undefined for an order in which it has had no effect. */
  end(change: Change, fits: (before: Content | undefined) => boolean): void {
    this.#running.delete(change);
    const left = this.#candidates.filter(({ applied }) => fits(applied.get(change)));
    if (left.length === 0) {
      throw new Violation("wrong-content", "no order of the calls explains a response");
    }
    const byState = new Map<string, Candidate>();
    // Different orders often have the same result, and would otherwise multiply.
    for (const each of left) byState.set(left.length === 1 ? "" : this.#keyOf(each), each);
    this.#publish([...byState.values()]);
  }

  #keyOf({ content, applied }: Candidate): string {
    return JSON.stringify([content, ...Array.from(this.#running, (each) => applied.get(each))]);
  }

  /** Applies the change, and then each sequence of the other running changes. */
  #ordersFrom({ content, applied }: Candidate, change: Change): Candidate[] {
    const next = { content: change(content), applied: new Map(applied).set(change, content) };
    const others = [...this.#running].filter((each) => !next.applied.has(each));
    return [next, ...others.flatMap((each) => this.#ordersFrom(next, each))];
  }

  #publish(candidates: readonly Candidate[]): void {
    this.#candidates = candidates;
    this.timeline.publish(candidates.map(({ content }) => content));
  }
}
