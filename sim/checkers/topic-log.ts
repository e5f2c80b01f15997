import type { Report } from "./observation.ts";

/** A batch of records for one partition. A topic is identified by the index that created it. */
export interface TopicBatch {
  readonly topicId: number;
  readonly partition: number;
  /** The offset of its first record. */
  readonly from: number;
  readonly values: readonly string[];
  /** Id and epoch of the producer, and the sequence of the first record. */
  readonly producer: { readonly name: string; readonly sequence: number } | undefined;
}

/** What one entry does to topics. */
export type TopicFacts =
  | { readonly kind: "append"; readonly batches: readonly TopicBatch[] }
  | { readonly kind: "create"; readonly name: string; readonly partitions: number }
  | { readonly kind: "change"; readonly topicId: number; readonly partitions: number }
  | { readonly kind: "delete"; readonly topicId: number }
  | {
      readonly kind: "remove";
      readonly removals: readonly {
        readonly topicId: number;
        readonly partition: number;
        readonly offset: number;
      }[];
      /** The content of the records from `from` up to but not including `to` is erased. */
      readonly erasures?: readonly ErasedOffsets[];
      /** Erased ranges that the log no longer remembers. */
      readonly forgotten?: readonly ErasedOffsets[];
    };

interface ErasedOffsets {
  readonly topicId: number;
  readonly partition: number;
  readonly from: number;
  readonly to: number;
}

/** A committed record of a topic, also if it was removed or its topic was deleted later. */
export interface TopicRecord {
  readonly value: string;
  /** The index of its entry. */
  readonly index: number;
  readonly topic: string;
  readonly topicId: number;
  readonly partition: number;
  readonly offset: number;
  readonly producer: { readonly name: string; readonly sequence: number } | undefined;
  /** Its content was erased later. */
  erased?: boolean;
}

interface Topic {
  readonly name: string;
  readonly partitions: { lowestOffset: number; nextOffset: number }[];
}

type DescribedTopic = Pick<Topic, "name"> & { readonly partitions: Readonly<Topic["partitions"]> };

interface Known {
  readonly previousTerm: number;
  readonly facts: TopicFacts | undefined;
}

/**
 * T3, T4 and T5: the topics of replicas. It knows all entries from the messages between replicas,
 * and replays the committed ones at the end of a run.
 */
export class TopicLog {
  readonly #report: Report;
  /** By index and term. */
  readonly #entries: Map<string, Known> = new Map();
  /** By index: the topics that replicas served when this was their commit index. */
  readonly #served: Map<number, string> = new Map();
  /** By index and term of the last entry. */
  readonly #states: Map<string, string> = new Map();

  constructor(report: Report) {
    this.#report = report;
  }

  /** A replica sends an entry to another one. `read` is called for unknown entries only. */
  entry(
    index: number,
    term: number,
    previousTerm: number,
    read: () => TopicFacts | undefined,
  ): void {
    const key = `${index}/${term}`;
    if (!this.#entries.has(key)) this.#entries.set(key, { previousTerm, facts: read() });
  }

  /** T3: a replica serves these topics (see `describeTopics`) at this commit index. */
  served(replica: number, commitIndex: number, topics: string): void {
    const known = this.#served.get(commitIndex);
    if (known === undefined) {
      this.#served.set(commitIndex, topics);
    } else if (known !== topics) {
      const message = `replica ${replica} serves the topics "${topics}" at commit index ${commitIndex}, and another one served "${known}"`;
      this.#report("T3", message);
    }
  }

  /** T4: the log of a replica ends with this entry, and its state has this digest. */
  state(who: string, index: number, term: number, digest: string): void {
    const key = `${index}/${term}`;
    const known = this.#states.get(key);
    if (known === undefined) {
      this.#states.set(key, digest);
    } else if (known !== digest) {
      const message = `${who} has other topics or producers after entry ${index} of term ${term} than another one: ${digest} instead of ${known}`;
      this.#report("T4", message);
    }
  }

  /** Replays everything up to a committed entry, and returns all records of topics. */
  replay(lastIndex: number, lastTerm: number): TopicRecord[] {
    const entries: (TopicFacts | undefined)[] = [];
    let term = lastTerm;
    for (let index = lastIndex; index > 0; index--) {
      const known = this.#entries.get(`${index}/${term}`);
      if (known === undefined) {
        throw new Error(`entry ${index} of term ${term} was never sent to another replica`);
      }
      entries[index] = known.facts;
      term = known.previousTerm;
    }
    const topics = new Map<number, Topic>();
    const records: TopicRecord[] = [];
    for (let index = 1; index <= lastIndex; index++) {
      const facts = entries[index];
      if (facts !== undefined) this.#apply(facts, index, topics, records);
      const served = this.#served.get(index);
      if (served === undefined) continue;
      const expected = describeTopics(topics);
      if (served === expected) continue;
      const message = `at commit index ${index}, the topics are "${expected}", but "${served}" was served`;
      this.#report("T3", message);
      return records;
    }
    return records;
  }

  #apply(
    facts: TopicFacts,
    index: number,
    topics: Map<number, Topic>,
    records: TopicRecord[],
  ): void {
    switch (facts.kind) {
      case "append":
        for (const batch of facts.batches) this.#append(batch, index, topics, records);
        break;
      case "create":
        if ([...topics.values()].some(({ name }) => name === facts.name)) {
          this.#report("T5", `entry ${index} creates the topic "${facts.name}", which exists`);
        }
        topics.set(index, { name: facts.name, partitions: partitions(facts.partitions) });
        break;
      case "change": {
        const topic = topics.get(facts.topicId);
        if (topic === undefined) this.#refuse(index, facts.topicId);
        else topic.partitions.push(...partitions(facts.partitions - topic.partitions.length));
        break;
      }
      case "delete":
        if (!topics.delete(facts.topicId)) this.#refuse(index, facts.topicId);
        break;
      case "remove":
        // A removal may be decided after the deletion of its topic.
        for (const { topicId, partition, offset } of facts.removals) {
          const found = topics.get(topicId)?.partitions[partition];
          if (found !== undefined) found.lowestOffset = Math.max(found.lowestOffset, offset);
          if (found !== undefined && offset > found.nextOffset) {
            const message = `entry ${index} removes records below ${offset}, and only ${found.nextOffset} exist`;
            this.#report("T5", message);
          }
        }
        for (const { topicId, partition, from, to } of facts.erasures ?? []) {
          for (const record of records) {
            const isThere = record.topicId === topicId && record.partition === partition;
            if (isThere && from <= record.offset && record.offset < to) record.erased = true;
          }
        }
        break;
    }
  }

  #append(
    { topicId, partition, from, values, producer }: TopicBatch,
    index: number,
    topics: Map<number, Topic>,
    records: TopicRecord[],
  ): void {
    const topic = topics.get(topicId);
    const found = topic?.partitions[partition];
    if (topic === undefined || found === undefined) {
      this.#refuse(index, topicId);
      return;
    }
    if (from !== found.nextOffset) {
      const message = `entry ${index} has records for offset ${from} of "${topic.name}", where the next offset is ${found.nextOffset}`;
      this.#report("T5", message);
    }
    values.forEach((value, i) => {
      const stamp = producer && { ...producer, sequence: producer.sequence + i };
      const place = { index, topic: topic.name, topicId, partition, offset: from + i };
      records.push({ value, ...place, producer: stamp });
    });
    found.nextOffset = from + values.length;
  }

  #refuse(index: number, topicId: number): void {
    this.#report(
      "T5",
      `entry ${index} is for topic ${topicId}, which does not exist or lacks the partition`,
    );
  }
}

function partitions(count: number): Topic["partitions"] {
  return Array.from({ length: Math.max(0, count) }, () => ({ lowestOffset: 0, nextOffset: 0 }));
}

/** The topics in the order of their creation, as a text that can be compared. */
export function describeTopics(topics: ReadonlyMap<number, DescribedTopic>): string {
  return [...topics]
    .map(([id, topic]) => {
      const ranges = topic.partitions.map(
        ({ lowestOffset, nextOffset }) => `${lowestOffset}-${nextOffset}`,
      );
      return `${id} ${topic.name} ${ranges.join()}`;
    })
    .join("; ");
}
