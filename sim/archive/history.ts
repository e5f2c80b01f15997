/**
 * The model: every entry that any log had, as a tree. A branch begins where a leader replaces entries,
 * and where a server continues from a restore. An entry is known by its index, term and time.
 *
 * Raft makes index and term unique only within one cluster. A restored copy counts its own terms, and by chance it can
 * append at the same index in the same millisecond. Such twins have different parents, so `find` chooses by the branch.
 */
import { decodeBatch, type Entry, ENTRY_TYPE } from "../../src/base/index.ts";
import type { Log } from "../../src/storage/log/index.ts";
import type { TopicFacts } from "../checkers/index.ts";
import { topicFactsOf } from "../replica/topic-facts.ts";

export interface Node {
  /** As it was first appended, with all its records. */
  readonly entry: Entry;
  readonly parent: Node | undefined;
  /** `default` is the topic 0. */
  readonly facts: TopicFacts | undefined;
  isCommitted: boolean;
}

export interface ModelPartition {
  lowestOffset: number;
  /** By offset, with the removed ones. */
  readonly values: string[];
}

export interface ModelTopic {
  readonly name: string;
  readonly partitions: ModelPartition[];
}

export class History {
  /** Nearly always one node for a key. */
  readonly #nodes = new Map<string, Node[]>();
  /** The entry that was appended last to each log. */
  readonly #appended = new WeakMap<Log, Node>();
  /** The values that a committed entry of any branch erases. */
  readonly erasedValues: Set<string> = new Set();
  readonly #erasedBy = new Map<Node, readonly string[]>();

  /** Follows the appends and commits of a log. */
  watch(log: Log): void {
    const append = log.append.bind(log);
    const setCommitIndex = log.setCommitIndex.bind(log);
    log.append = (entry) => {
      const parent = this.lastOf(log);
      append(entry);
      const key = keyOf(entry.index, entry.term, entry.appendedAt);
      const twins = this.#nodes.get(key) ?? [];
      let node = twins.find((twin) => parent === undefined || twin.parent === parent);
      if (node === undefined) {
        const copy = { ...entry, payload: entry.payload.slice() };
        node = { entry: copy, parent, facts: factsOf(copy), isCommitted: false };
        this.#nodes.set(key, [...twins, node]);
      }
      this.#appended.set(log, node);
    };
    log.setCommitIndex = (index) => {
      setCommitIndex(index);
      let node = ancestorAt(this.lastOf(log), index);
      for (; node?.isCommitted === false; node = node.parent) {
        node.isCommitted = true;
        for (const value of this.erasedBy(node)) this.erasedValues.add(value);
      }
    };
  }

  /** Of twins, it returns the one on the branch of `near`. */
  find(index: number, term: number, appendedAt: number, near?: Node): Node | undefined {
    const twins = this.#nodes.get(keyOf(index, term, appendedAt)) ?? [];
    if (twins.length < 2 || near === undefined) return twins[0];
    const shared = Math.min(index, near.entry.index);
    return twins.find((twin) => ancestorAt(twin, shared) === ancestorAt(near, shared)) ?? twins[0];
  }

  lastOf(log: Log, near: Node | undefined = this.#appended.get(log)): Node | undefined {
    return this.find(log.lastIndex, log.lastTerm, log.lastAppendedAt, near);
  }

  /** The values that an entry erases. Each value is appended only once. */
  erasedBy(node: Node): readonly string[] {
    const { facts } = node;
    if (facts?.kind !== "remove" || (facts.erasures ?? []).length === 0) return [];
    let values = this.#erasedBy.get(node);
    if (values === undefined) {
      const batches = lineageOf(node).flatMap((each) =>
        each.facts?.kind === "append" ? each.facts.batches : [],
      );
      values = (facts.erasures ?? []).flatMap(({ topicId, partition, from, to }) =>
        batches
          .filter((batch) => batch.topicId === topicId && batch.partition === partition)
          .flatMap((batch) =>
            batch.values.filter((_, at) => from <= batch.from + at && batch.from + at < to),
          ),
      );
      this.#erasedBy.set(node, values);
    }
    return values;
  }
}

function keyOf(index: number, term: number, appendedAt: number): string {
  return `${index}/${term}/${appendedAt}`;
}

function factsOf({ type, payload, baseOffset }: Entry): TopicFacts | undefined {
  const place = { topicId: 0, partition: 0 };
  if (type === ENTRY_TYPE.records) {
    const values = decodeBatch(payload).map(({ value }) => textOf(value));
    const batch = { ...place, from: baseOffset, values, producer: undefined };
    return { kind: "append", batches: [batch] };
  }
  if (type !== ENTRY_TYPE.logStart) return topicFactsOf(type, payload);
  const offset = Number(Buffer.from(payload).readBigUInt64LE(8));
  return { kind: "remove", removals: [{ ...place, offset }] };
}

/** Empty for an erased record. */
export function textOf(value: Uint8Array | null): string {
  return value === null ? "" : Buffer.from(value).toString();
}

/** The node itself if it has the index; undefined if it is before it. */
export function ancestorAt(node: Node | undefined, index: number): Node | undefined {
  let found = node;
  while (found !== undefined && found.entry.index > index) found = found.parent;
  return found?.entry.index === index ? found : undefined;
}

/** All entries up to a node, oldest first. */
export function lineageOf(node: Node | undefined): Node[] {
  const nodes: Node[] = [];
  for (let each = node; each !== undefined; each = each.parent) nodes.push(each);
  return nodes.reverse();
}

/** The topics after these entries, by id. */
export function topicsAfter(nodes: readonly Node[]): Map<number, ModelTopic> {
  const partitions = (count: number): ModelPartition[] =>
    Array.from({ length: Math.max(0, count) }, () => ({ lowestOffset: 0, values: [] }));
  const topics = new Map([[0, { name: "default", partitions: partitions(1) }]]);
  for (const { facts, entry } of nodes) {
    if (facts?.kind === "create") {
      topics.set(entry.index, { name: facts.name, partitions: partitions(facts.partitions) });
    } else if (facts?.kind === "change") {
      const present = topics.get(facts.topicId)?.partitions;
      present?.push(...partitions(facts.partitions - present.length));
    } else if (facts?.kind === "delete") {
      topics.delete(facts.topicId);
    } else if (facts?.kind === "append") {
      for (const { topicId, partition, values } of facts.batches) {
        topics.get(topicId)?.partitions[partition]?.values.push(...values);
      }
    } else if (facts?.kind === "remove") {
      for (const { topicId, partition, offset } of facts.removals) {
        const found = topics.get(topicId)?.partitions[partition];
        if (found !== undefined) found.lowestOffset = Math.max(found.lowestOffset, offset);
      }
    }
  }
  return topics;
}
