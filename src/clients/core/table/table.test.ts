/** The table over a topic in memory, whose clock and connection the tests control. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { inspect } from "node:util";
import { type Clock, limits, ProglogError } from "#base";
import { openTable } from "./table.ts";
import type {
  SourceRange,
  SourceRecord,
  Table,
  TableOptions,
  TableSource,
  TopicEnds,
} from "./types.ts";

const TOMBSTONE_MS = 100_000;

class MemoryTopic implements TableSource {
  readonly topic = "t";
  stored: SourceRecord[] = [];
  readonly next = [0, 0];
  lowest = 0;
  compactedTo = 0;
  topicEpoch = 1;
  /** Called once, when the next stream begins. */
  beforeRead: (() => void) | undefined;
  /** Streams that follow get nothing, and no error. */
  isStalled = false;
  failure: ProglogError | undefined;
  readsFromStart = 0;
  readonly warnings: string[] = [];
  wallMs = 0;
  timer: (() => void) | undefined;
  readonly #waiting: (() => void)[] = [];

  /** The monotonic time stands, as in a computer that sleeps. */
  readonly clock: Clock = {
    now: () => this.wallMs,
    monotonic: () => 0,
    after: (_, callback) => {
      this.timer = callback;
      return () => (this.timer = undefined);
    },
  };

  warn(text: string): void {
    this.warnings.push(text);
  }

  put(key: string | Uint8Array | null, value: string | null, partition = 0, timestampMs = 0): void {
    const offset = (this.next[partition] as number)++;
    const bytesOf = (text: typeof key) => (typeof text === "string" ? Buffer.from(text) : text);
    this.stored.push({
      partition,
      offset,
      timestampMs,
      key: bytesOf(key),
      value: bytesOf(value),
      headers: [],
    });
    this.wake();
  }

  wake(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  /** As after two rounds, when the tombstone has expired too. */
  forget(key: string): void {
    this.stored = this.stored.filter((each) => String(each.key) !== key);
  }

  ends(): Promise<TopicEnds> {
    if (this.failure) return Promise.reject(this.failure);
    return Promise.resolve({
      starts: [this.lowest, 0],
      ends: [...this.next],
      compactedTo: [this.compactedTo, 0],
      lastErasures: [],
      topicEpoch: this.topicEpoch,
      tombstoneMs: TOMBSTONE_MS,
    });
  }

  async *records({ from, follow, signal }: SourceRange, topicEpoch: number | undefined) {
    const ends = follow ? [] : [...this.next];
    this.beforeRead?.();
    this.beforeRead = undefined;
    if (from.length === 0) this.readsFromStart += 1;
    const position = [from[0] ?? this.lowest, from[1] ?? 0];
    signal.addEventListener("abort", () => this.wake());
    for (;;) {
      signal.throwIfAborted();
      if (this.failure) throw this.failure;
      if (topicEpoch !== this.topicEpoch) throw new ProglogError("UNKNOWN_LOG", "");
      if ((position[0] as number) < this.lowest) throw new ProglogError("OFFSET_OUT_OF_RANGE", "");
      const record = this.stored.find(
        ({ partition, offset }) =>
          offset >= (position[partition] ?? 0) && offset < (ends[partition] ?? Infinity),
      );
      if (record !== undefined && !(follow && this.isStalled)) {
        position[record.partition] = record.offset + 1;
        yield record;
      } else if (follow) {
        await new Promise<void>((resolve) => this.#waiting.push(resolve));
      } else {
        return;
      }
    }
  }
}

interface Opened {
  readonly table: Table<string>;
  readonly changes: string[];
  readonly errors: string[];
}

async function open(
  t: TestContext,
  topic: MemoryTopic,
  options: TableOptions = {},
): Promise<Opened> {
  const changes: string[] = [];
  const errors: string[] = [];
  const table = await openTable(topic, {
    decode: async (record) => {
      await Promise.resolve();
      if (record.text() === "bad") throw new Error("no price");
      return record.text();
    },
    onError: ({ code }) => void errors.push(code),
    ...options,
  });
  t.after(() => table.close());
  table.onChange((key, value, previous) => void changes.push(`${key} ${previous} ${value}`));
  return { table, changes, errors };
}

test("each change is applied once and in order, while two readers race", async (t) => {
  const topic = new MemoryTopic();
  topic.put("a", "0");
  const { table, changes } = await open(t, topic);
  for (const value of ["1", "2", "3", null, null]) topic.put("a", value);
  await Promise.all([table.sync(), table.sync()]);
  assert.deepEqual(changes, ["a 0 1", "a 1 2", "a 2 3", "a 3 undefined"]);
  topic.put("b", "1", 1);
  await nextTurn();
  assert.deepEqual([...table], [["b", "1"]]);
});

test("a table is visited and printed like a Map", async (t) => {
  const topic = new MemoryTopic();
  topic.put("a", "1");
  const { table } = await open(t, topic);
  const visited: unknown[] = [];
  table.forEach((value, key) => visited.push(key, value));
  assert.deepEqual(visited, ["a", "1"]);
  assert.equal(inspect(table), inspect(new Map([["a", "1"]])));
});

test("sync gets past a stalled stream, and to an end without a record", async (t) => {
  const topic = new MemoryTopic();
  const { table } = await open(t, topic);
  topic.isStalled = true;
  topic.put("a", "1");
  topic.put("b", "2");
  topic.forget("b");
  await table.sync();
  assert.deepEqual([...table], [["a", "1"]]);
});

for (const [slowLoads, isCompacted, outcome] of [
  [1, true, "is repeated"],
  [Infinity, true, "fails if that keeps happening"],
  [Infinity, false, "is kept if compaction has not run"],
] as const) {
  test(`a load that outlasts the tombstones ${outcome}`, async () => {
    const topic = new MemoryTopic();
    topic.put("kept", "1");
    topic.put("deleted", "1");
    const decode = ({ offset }: SourceRecord): number => {
      if (topic.readsFromStart > slowLoads) return offset;
      topic.wallMs += TOMBSTONE_MS + 1;
      if (isCompacted && (offset === 1 || topic.readsFromStart > 1)) {
        topic.put("deleted", null);
        topic.forget("deleted");
        topic.compactedTo += 1;
      }
      return offset;
    };
    const opening = openTable(topic, { decode });
    if (isCompacted && slowLoads > 1) {
      await assert.rejects(opening, { code: "UNAVAILABLE", message: /delete\.retention\.ms/ });
      return;
    }
    await using table = await opening;
    assert.deepEqual([...table.keys()], isCompacted ? ["kept"] : ["kept", "deleted"]);
    assert.deepEqual(topic.warnings, []);
  });
}

test("a table that may have missed a tombstone loads again, and reports the differences", async (t) => {
  const topic = new MemoryTopic();
  for (const key of ["kept", "gone", "changed"]) topic.put(key, "1");
  const { table, changes } = await open(t, topic);
  topic.wallMs += TOMBSTONE_MS;
  await table.sync();
  topic.wallMs += TOMBSTONE_MS / 2;
  topic.put("kept", "2");
  await table.sync();
  assert.equal(topic.readsFromStart, 1, "neither an idle topic nor a short absence is a reason");

  topic.isStalled = true;
  topic.put("gone", null);
  topic.forget("gone");
  topic.put("changed", "2");
  topic.wallMs += TOMBSTONE_MS / 2 + 1;
  topic.timer?.();
  await nextTurn();
  assert.deepEqual(changes, ["kept 1 2", "gone 1 undefined", "changed 1 2"]);
  topic.isStalled = false;
  topic.put("kept", "3");
  await nextTurn();
  assert.deepEqual(Object.fromEntries(table), { kept: "3", changed: "2" });
});

test("a table outlasts a lost connection, and retention that overtakes it", async (t) => {
  const topic = new MemoryTopic();
  topic.put("a", "1");
  const { table, errors } = await open(t, topic);
  topic.failure = new ProglogError("UNAVAILABLE", "no server");
  topic.put("b", "1");
  await assert.rejects(table.sync(), { code: "UNAVAILABLE" });
  assert.equal(table.get("a"), "1");
  topic.put("c", "1");
  topic.lowest = 2;
  topic.failure = undefined;
  topic.timer?.();
  await nextTurn();
  topic.put("d", "1");
  await nextTurn();
  assert.deepEqual([...table.keys()], ["c", "d"]);
  assert.deepEqual(new Set(errors), new Set(["UNAVAILABLE"]));
});

test("a table above its limit ends, and answers nothing", async (t) => {
  const topic = new MemoryTopic();
  const bytesMax = 2 * limits.tableRowBytes + 10;
  for (const key of "aabab") topic.put(key, "1");
  topic.put("a", null);
  topic.put("c", "1");
  const { table, errors } = await open(t, topic, { bytesMax });
  topic.put("d", "1");
  await nextTurn();
  const tooLarge = { code: "RESOURCE_EXHAUSTED", message: /after loading 2 keys: raise bytesMax/ };
  assert.throws(() => table.get("b"), tooLarge);
  await assert.rejects(table.sync(), tooLarge);
  assert.deepEqual([errors, topic.timer], [["RESOURCE_EXHAUSTED"], undefined]);
  await assert.rejects(open(t, topic, { bytesMax }), tooLarge);
});

test("a table does not continue in another topic of the same name", async (t) => {
  const topic = new MemoryTopic();
  const { table } = await open(t, topic);
  topic.topicEpoch += 1;
  await assert.rejects(table.sync(), { code: "UNKNOWN_LOG" });
  assert.throws(() => table.size, { code: "UNKNOWN_LOG" });
});

test("a stream of a table does not begin in another topic of the same name", async (t) => {
  const topic = new MemoryTopic();
  topic.beforeRead = () => {
    topic.topicEpoch += 1;
    topic.put("foreign", "1");
  };
  const { table } = await open(t, topic);
  await nextTurn();
  assert.throws(() => table.get("foreign"), { code: "UNKNOWN_LOG" });
});

test("a table has a key that a round replaces beyond the end of its read", async (t) => {
  const topic = new MemoryTopic();
  topic.isStalled = true;
  topic.put("a", "1");
  topic.beforeRead = () => {
    topic.forget("a");
    topic.put("a", "2");
    topic.compactedTo = 2;
  };
  const { table } = await open(t, topic);
  assert.deepEqual([...table], [["a", "2"]]);
});

test("a table deletes the keys that retention has removed, as a new one lacks them", async (t) => {
  const topic = new MemoryTopic();
  for (const key of "aba") topic.put(key, "1");
  topic.put("c", "1", 1);
  const bytesMax = 3 * limits.tableRowBytes + 10;
  const { table, changes } = await open(t, topic, { bytesMax });
  topic.lowest = 2;
  await table.sync();
  topic.put("d", "1");
  await table.sync();
  assert.deepEqual(changes, ["b 1 undefined", "d undefined 1"]);
});

test("a table loads again if the log is restored to a time since its last check", async (t) => {
  const topic = new MemoryTopic();
  topic.put("a", "1");
  const { table } = await open(t, topic);
  topic.put("lost", "1");
  await nextTurn();
  topic.forget("lost");
  topic.next[0] = 1;
  await table.sync();
  assert.deepEqual([...table.keys()], ["a"]);
});

test("unusable records and failing listeners are reported, and stop nothing", async (t) => {
  const topic = new MemoryTopic();
  topic.put("a", "1");
  const { table, errors } = await open(t, topic);
  table.onChange(() => assert.fail("a listener"));
  topic.isStalled = true;
  topic.put(null, null);
  topic.put(null, "1");
  topic.put(null, "2");
  topic.put("a", "bad");
  await table.sync();
  assert.deepEqual([table.size, errors], [0, ["INVALID_ARGUMENT", "INVALID_ARGUMENT", "INTERNAL"]]);
  await open(t, topic, { onError: undefined });
  assert.match(topic.warnings.join("\n"), /^table of "t": the record at offset 2 .* no key.*$/);
});

test("binary keys stay apart, and the later record of two partitions counts", async (t) => {
  const topic = new MemoryTopic();
  topic.put(Uint8Array.of(0xfe), "fe");
  topic.put(Uint8Array.of(0xff), "ff");
  topic.put("moved", "new", 1, 2);
  topic.put("moved", "old", 0, 1);
  const { table } = await open(t, topic);
  assert.deepEqual([...table.values()], ["fe", "ff", "new"]);
  assert.deepEqual([table.get(Uint8Array.of(0xff)), table.has(Buffer.from("moved"))], ["ff", true]);
  await table.close();
  assert.equal(table.size, 3);
  await assert.rejects(table.sync(), { code: "CLOSED" });
});
