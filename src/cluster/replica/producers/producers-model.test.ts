/** Compares the producer table with a model that searches the whole history. */
import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import type { ErrorCode, ProducerStamp } from "#base";
import type { Entry } from "#storage/log";
import * as baseLimits from "../../../base/limits.ts";
import { decision, Feed } from "../testing/producer-feed.ts";
import { ProducerTable } from "./producers.ts";

type Action =
  | { readonly do: "create"; readonly name: string; readonly subject: string }
  | {
      readonly do: "append";
      readonly producer: number;
      /** Uses a producer regardless of its owner. */
      readonly isStranger: boolean;
      readonly epochStep: number;
      readonly sequenceStep: number;
      readonly count: number;
    }
  | { readonly do: "commit"; readonly lag: number }
  | { readonly do: "unstamped" };

const action: fc.Arbitrary<Action> = fc.oneof(
  {
    weight: 2,
    arbitrary: fc.record({
      do: fc.constant("create" as const),
      name: fc.constantFrom("", "a", "b", "c"),
      subject: fc.constantFrom("", "", "alice", "bob"),
    }),
  },
  {
    weight: 12,
    arbitrary: fc.record({
      do: fc.constant("append" as const),
      producer: fc.nat(8),
      isStranger: fc.constantFrom(false, false, false, false, false, true),
      epochStep: fc.constantFrom(0, 0, 0, 0, 0, 0, -1, 1),
      sequenceStep: fc.constantFrom(0, 0, 0, 0, 0, 0, -1, -2, -3, -8, 1),
      count: fc.integer({ min: 1, max: 3 }),
    }),
  },
  { weight: 4, arbitrary: fc.record({ do: fc.constant("commit" as const), lag: fc.nat(6) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant("unstamped" as const) }) },
);

interface ModelProducer {
  readonly id: number;
  owner: string;
  epoch: number;
  readonly name: string;
  /** All batches of all epochs. */
  readonly appended: {
    epoch: number;
    sequence: number;
    count: number;
    offset: number;
    index: number;
  }[];
  lastIndex: number;
}

/** The simplest implementation: a search through the whole history. */
class Model {
  producers: ModelProducer[] = [];
  committed = 0;
  readonly #max: number;
  readonly #share: number;

  constructor(max: number, share: number) {
    this.#max = max;
    this.#share = share;
  }

  create(name: string, owner: string, index: number): void {
    const holders = this.producers.filter((producer) => name !== "" && producer.name === name);
    const known =
      holders.find((holder) => holder.owner === "") ??
      holders.find((holder) => holder.owner === owner);
    if (known !== undefined) {
      this.producers = this.producers.filter((producer) => {
        return producer === known || producer.name !== name || producer.owner !== owner;
      });
      known.epoch += 1;
      known.owner = owner;
      known.lastIndex = index;
      return;
    }
    this.producers.push({ id: index, owner, epoch: 0, name, appended: [], lastIndex: index });
    if (this.producers.length <= this.#max) return;
    const sizeOf = (its: string): number =>
      this.producers.filter((producer) => producer.owner === its).length;
    const most = Math.max(...this.producers.map((producer) => sizeOf(producer.owner)));
    const oldest = Math.min(
      ...this.producers
        .filter((producer) => most <= this.#share || sizeOf(producer.owner) === most)
        .map((producer) => producer.lastIndex),
    );
    this.producers = this.producers.filter((producer) => producer.lastIndex !== oldest);
  }

  decide(stamp: ProducerStamp, count: number, subject: string): "append" | number | ErrorCode {
    const producer = this.producers.find(({ id }) => id === stamp.id);
    if (producer === undefined || stamp.epoch > producer.epoch) return "UNKNOWN_PRODUCER";
    if (producer.owner !== "" && producer.owner !== subject) return "UNKNOWN_PRODUCER";
    if (stamp.epoch < producer.epoch) return "PRODUCER_FENCED";
    const { name, owner } = producer;
    const isReplaced =
      name !== "" && this.producers.some((other) => other.name === name && other.owner === "");
    if (owner !== "" && isReplaced) return "PRODUCER_FENCED";
    const mine = producer.appended.filter(({ epoch }) => epoch === stamp.epoch);
    const remembered = mine.slice(-baseLimits.producerBatchesMax);
    const same = remembered.find((b) => b.sequence === stamp.sequence && b.count === count);
    if (same !== undefined) return same.offset;
    const expected = mine.reduce((sum, batch) => sum + batch.count, 0);
    if (stamp.sequence < expected) return "DUPLICATE_SEQUENCE";
    const unanswered = mine.filter(({ index }) => index > this.committed).length;
    if (unanswered >= baseLimits.producerBatchesMax) return "TOO_MANY_IN_FLIGHT";
    return stamp.sequence === expected ? "append" : "SEQUENCE_GAP";
  }

  append(stamp: ProducerStamp, count: number, entry: Entry): void {
    const producer = this.producers.find(({ id }) => id === stamp.id);
    assert.ok(producer);
    const { epoch, sequence } = stamp;
    producer.appended.push({
      epoch,
      sequence,
      count,
      offset: entry.baseOffset,
      index: entry.index,
    });
    producer.lastIndex = entry.index;
  }
}

const PRODUCERS_MAX = 4;
const SHARE = 1;

/** Runs the actions on a table and on the model, and compares them after every step. */
function run(actions: readonly Action[]): Feed {
  const feed = new Feed(new ProducerTable(PRODUCERS_MAX, SHARE));
  const model = new Model(PRODUCERS_MAX, SHARE);
  const given: number[] = [999];
  for (const step of actions) {
    if (step.do === "create") {
      const created = feed.create(step.name, step.subject);
      model.create(step.name, step.subject, feed.lastIndex);
      const known = model.producers.find(({ id }) => id === created.id);
      assert.equal(known?.epoch, created.epoch);
      given.push(created.id);
    } else if (step.do === "commit") {
      model.committed = Math.max(model.committed, feed.lastIndex - step.lag);
    } else if (step.do === "unstamped") {
      feed.records(2);
    } else {
      const id = given[step.producer % given.length] as number;
      const known = model.producers.find((producer) => producer.id === id);
      const epoch = Math.max(0, (known?.epoch ?? 0) + step.epochStep);
      const next = (known?.appended ?? [])
        .filter((batch) => batch.epoch === epoch)
        .reduce((sum, batch) => sum + batch.count, 0);
      const stamp = { id, epoch, sequence: Math.max(0, next + step.sequenceStep) };
      const subject = step.isStranger ? "carol" : (known?.owner ?? "");
      const expected = model.decide(stamp, step.count, subject);
      const { committed } = model;
      assert.equal(decision(feed.table, stamp, step.count, committed, subject), expected);
      if (expected === "append") model.append(stamp, step.count, feed.records(step.count, stamp));
    }
  }
  return feed;
}

const someActions = fc.array(action, { maxLength: 120, size: "max" });

test("decisions are equal to a search through the whole history", () => {
  fc.assert(
    fc.property(someActions, (actions) => void run(actions)),
    { numRuns: 300 },
  );
});

test("a table that was encoded and restored, or replayed from any index, is equal", () => {
  fc.assert(
    fc.property(someActions, fc.nat(), (actions, cut) => {
      const { table, entries } = run(actions);
      const replayed = new ProducerTable(PRODUCERS_MAX, SHARE);
      const at = cut % (entries.length + 1);
      for (const entry of entries.slice(0, at)) replayed.apply(entry);
      const restored = new ProducerTable(PRODUCERS_MAX, SHARE);
      restored.restore(replayed.encode());
      for (const entry of entries.slice(at)) restored.apply(entry);
      assert.deepEqual(restored.encode(), table.encode());
      for (const entry of entries) {
        assert.deepEqual(restored.get(entry.index), table.get(entry.index));
        for (const subject of ["", "alice"]) {
          assert.deepEqual(
            restored.nextIdentity("a", 1, subject),
            table.nextIdentity("a", 1, subject),
          );
        }
      }
    }),
    { numRuns: 300 },
  );
});
