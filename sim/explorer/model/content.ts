/** What a log must contain, as immutable values. Nothing here uses the storage engine. */

/** The results of a read at an offset, besides a value. */
export const ERASED = "an erased record";
export const GAP = "a gap";
export const OUTSIDE = "no record";
export const LOST = "DATA_LOSS";

/** One offset of a topic. */
export interface Slot {
  /** Unique in the log, so that it can be found on the disk. */
  readonly value: string;
  readonly key?: string | undefined;
  /** Orders the records of all topics. */
  readonly sequence: number;
  readonly isErased?: boolean;
  /** `open`: in an open transaction. `hidden`: aborted, compacted, or a transaction marker. */
  readonly status?: "open" | "hidden" | undefined;
}

export interface Topic {
  readonly lowestOffset: number;
  readonly slots: readonly Slot[];
}

export interface Content {
  readonly topics: Readonly<Record<string, Topic>>;
  readonly nextSequence: number;
  /** The values that must leave the disk, even if their topic is deleted. */
  readonly erasedValues: readonly string[];
}

/** Returns its argument if the change is invalid or has no effect. */
export type Change = (content: Content) => Content;

const EMPTY_TOPIC: Topic = { lowestOffset: 0, slots: [] };
export const EMPTY: Content = { topics: {}, nextSequence: 0, erasedValues: [] };

/** A topic that does not exist counts as empty. */
export function topicOf({ topics }: Content, name: string): Topic {
  return topics[name] ?? EMPTY_TOPIC;
}

/** Reads end before the first record of an open transaction. */
export function stableOffsetOf({ slots, lowestOffset }: Topic): number {
  const open = slots.findIndex(({ status }) => status === "open");
  return open < 0 ? slots.length : Math.max(open, lowestOffset);
}

export function resultAt(topic: Topic, offset: number): string {
  if (offset < topic.lowestOffset || offset >= stableOffsetOf(topic)) return OUTSIDE;
  const { status, isErased, value } = topic.slots[offset] as Slot;
  if (status === "hidden") return GAP;
  return isErased === true ? ERASED : value;
}

export function append(name: string, slot: Omit<Slot, "sequence">): Change {
  return (content) => {
    const sequence = content.nextSequence;
    const slots = [...topicOf(content, name).slots, { ...slot, sequence }];
    return { ...withTopic(content, name, { slots }), nextSequence: sequence + 1 };
  };
}

export function erase(name: string, offset: number): Change {
  return (content) => {
    const { slots } = topicOf(content, name);
    const slot = slots[offset];
    if (slot === undefined) return content;
    const next = withTopic(content, name, {
      slots: slots.with(offset, { ...slot, isErased: true }),
    });
    return { ...next, erasedValues: [...content.erasedValues, slot.value] };
  };
}

export function removeBefore(name: string, offset: number): Change {
  return (content) => {
    const { lowestOffset, slots } = topicOf(content, name);
    if (offset <= lowestOffset || offset > slots.length) return content;
    return withTopic(content, name, { lowestOffset: offset });
  };
}

export function deleteTopic(name: string): Change {
  return (content) =>
    topicOf(content, name).slots.length === 0 ? content : withTopic(content, name, EMPTY_TOPIC);
}

/** Removes a record of `default`, and the later ones of all topics. Deletions and erasures stay in effect. */
export function truncateBack(offset: number): Change {
  return (content) => {
    const target = topicOf(content, "default");
    const first = target.slots[offset];
    if (first === undefined || offset < target.lowestOffset) return content;
    let next = content;
    for (const [name, topic] of Object.entries(content.topics)) {
      const slots = topic.slots.filter(({ sequence }) => sequence < first.sequence);
      const lowestOffset = Math.min(topic.lowestOffset, slots.length);
      next = withTopic(next, name, { slots, lowestOffset });
    }
    return next;
  };
}

export function reset(): Change {
  return (content) => ({ ...content, topics: {} });
}

export function endTransaction(name: string, result: "commit" | "abort"): Change {
  return (content) => {
    const status = result === "abort" ? "hidden" : undefined;
    const slots = topicOf(content, name).slots.map((slot): Slot =>
      slot.status === "open" ? { ...slot, status } : slot,
    );
    const addMarker = append(name, { value: "<marker>", status: "hidden" });
    return addMarker(withTopic(content, name, { slots }));
  };
}

/** Keeps the last record of each key. An erased record has no key, and is dropped. */
export function compact(name: string): Change {
  return (content) => {
    const before = topicOf(content, name).slots;
    const keyed = before.filter(({ isErased }) => isErased !== true);
    const last = new Map(keyed.map((slot) => [slot.key, slot]));
    const slots = before.map((slot): Slot =>
      last.get(slot.key) === slot ? slot : { ...slot, status: "hidden" },
    );
    return withTopic(content, name, { slots });
  };
}

function withTopic(content: Content, name: string, fields: Partial<Topic>): Content {
  const topic = { ...topicOf(content, name), ...fields };
  return { ...content, topics: { ...content.topics, [name]: topic } };
}
