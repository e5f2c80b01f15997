import { setImmediate as nextTurn } from "node:timers/promises";
import { firstIndexWhere } from "#base";
import * as limits from "../limits.ts";

interface Named {
  readonly name: string;
}

/** Keeps topics sorted by name. Changes are only noted, and merged in when the order is needed. */
export class NameOrder<Topic extends Named> {
  #sorted: readonly Topic[] = [];
  readonly #added: Set<Topic>;
  readonly #removed = new Set<Topic>();

  constructor(topics: Iterable<Topic>) {
    this.#added = new Set(topics);
  }

  add(topic: Topic): void {
    this.#added.add(topic);
  }

  remove(topic: Topic): void {
    if (!this.#added.delete(topic)) this.#removed.add(topic);
  }

  /** Returns the same array until a topic is added or removed. */
  get sorted(): readonly Topic[] {
    this.#merge(Infinity);
    return this.#sorted;
  }

  /** Does most of the work of `sorted`, over several turns of the event loop. */
  async prepare(): Promise<void> {
    while (this.#added.size > limits.namesSortedPerTurn) {
      this.#merge(limits.namesSortedPerTurn);
      await nextTurn();
    }
  }

  #merge(countMax: number): void {
    if (this.#removed.size > 0) {
      this.#sorted = this.#sorted.filter((topic) => !this.#removed.has(topic));
      this.#removed.clear();
    }
    if (this.#added.size === 0) return;
    const added: Topic[] = [];
    for (const topic of this.#added) if (added.push(topic) === countMax) break;
    added.sort((a, b) => (a.name < b.name ? -1 : 1));
    const known = this.#sorted;
    const merged = new Array<Topic>(known.length + added.length);
    let from = 0;
    let to = 0;
    for (const topic of added) {
      this.#added.delete(topic);
      const end = firstIndexWhere(known.length, (at) => (known[at] as Topic).name > topic.name);
      while (from < end) merged[to++] = known[from++] as Topic;
      merged[to++] = topic;
    }
    while (from < known.length) merged[to++] = known[from++] as Topic;
    this.#sorted = merged;
  }
}
