/** The rules of the features report what they are meant to. */
import assert from "node:assert/strict";
import { Readable as Stream } from "node:stream";
import { test } from "node:test";
import { ProglogError } from "../../../src/base/index.ts";
import { KAFKA_ERROR } from "../../../src/protocols/kafka/errors.ts";
import { Histories } from "../load/histories.ts";
import { textOf as recordText } from "../load/history.ts";
import { keyOf } from "../load/ledger.ts";
import { checkRestored } from "./archive.ts";
import { ask, checkTopics, Floor, PROBES, STORED_AFTER_MS } from "./answers.ts";
import type { Readable } from "./answers.ts";
import { hasRecentStop } from "./compaction.ts";
import { mustArrive, type Reminder, violationsOf } from "./delays.ts";
import { FetchJudge } from "./follower-reads.ts";
import { brokenRules } from "./job-ids.ts";
import { Commits } from "./kafka-groups.ts";
import { brokenBulkRules, brokenJobRules } from "./queues.ts";
import { brokenTenantRules } from "./tenants.ts";
import { checkLast } from "./transactions.ts";

/** The rules that were violated since the last call. */
function setUp(): { histories: Histories; rules: () => string[] } {
  const histories = new Histories();
  const found: string[] = [];
  histories.journal.onViolation = ({ rule }) => found.push(rule);
  return { histories, rules: () => found.splice(0) };
}

const textOf = (key: string, number = 0): string => JSON.stringify({ key, number });

test("the floor is what every server has had for long enough to store it", () => {
  const floor = new Floor(new Histories().default);
  const first = {};
  const second = {};
  const restarted = {};
  const offset = (): number => (floor.raise([0, 1]), floor.offset);
  floor.report(0, first, 30, 0);
  floor.report(0, first, 40, STORED_AFTER_MS);
  floor.report(1, second, 25, 0);
  floor.report(1, second, 26, STORED_AFTER_MS - 1);
  floor.report(1, restarted, 20, STORED_AFTER_MS);
  assert.equal(offset(), 0);
  floor.report(1, restarted, 50, 2 * STORED_AFTER_MS);
  assert.equal(offset(), 20);
});

test("answers below the floor are wrong, and a refusal is not", async () => {
  const { histories, rules } = setUp();
  const floor = new Floor(histories.topics[0] ?? assert.fail());
  floor.offset = 20;
  const askAll = async (log: Readable): Promise<string[]> => {
    for (const probe of PROBES) await ask(probe, log, floor, "a reader");
    return rules();
  };
  const failing = (error: ProglogError): Readable => ({
    offsets: () => Promise.reject(error),
    records() {
      throw error;
    },
  });
  const nearlyEmpty: Readable = {
    offsets: () => Promise.resolve({ next: 1 }),
    records: () => Stream.from([{ offset: 0 }]),
  };
  assert.deepEqual(await askAll(nearlyEmpty), [
    "stale-end",
    "short-read",
    "short-read",
    "old-record-from-end",
  ]);
  const beyond = new ProglogError("OFFSET_OUT_OF_RANGE", "beyond", { details: { next: "0" } });
  assert.deepEqual(await askAll(failing(beyond)), [
    "stale-end",
    "stale-end",
    "stale-end",
    "stale-end",
  ]);
  assert.deepEqual(await askAll(failing(new ProglogError("UNAVAILABLE", "not joined"))), []);
  await checkTopics([floor], "a reader", () => Promise.reject(new Error("refused")));
  await checkTopics([floor], "a reader", () => Promise.resolve([floor.history.topic]));
  assert.deepEqual(rules(), []);
  await checkTopics([floor], "a reader", () => Promise.resolve([]));
  assert.deepEqual(rules(), ["missing-topic"]);
});

test("readers get all of a transaction or nothing, each record at one place, and nothing erased", () => {
  const { histories, rules } = setUp();
  const { ledger } = histories;
  ledger.setState("a/1", "committing");
  ledger.checkComplete("reader");
  ledger.saw("reader", 0, 5, textOf(keyOf("a/1", 0)));
  assert.deepEqual(rules(), []);
  ledger.checkComplete("reader");
  ledger.saw("reader", 0, 6, textOf(keyOf("a/1", 0)));
  ledger.saw("reader", 0, 5, "");
  assert.deepEqual(rules(), ["partial-transaction", "record-moved", "partial-transaction"]);
  const erased = ledger.takeForErasure() ?? assert.fail();
  ledger.saw("reader", 0, 5, "");
  ledger.checkErased(erased, "the old text");
  ledger.setState("a/2", "open");
  ledger.saw("reader", 0, 7, textOf(keyOf("a/2", 0)));
  assert.deepEqual(rules(), ["erased-read", "uncommitted-read"]);
  checkLast(
    histories,
    { name: "a", partition: 0, begun: 2 },
    { right: "a/1", ahead: "a/2", empty: undefined },
  );
  assert.deepEqual(rules(), ["last-transaction", "last-transaction"]);
});

test("a follower sends consecutive committed records, no erased content, and no error for a kept offset", () => {
  const { histories, rules } = setUp();
  const { default: history, journal } = histories;
  const judge = new FetchJudge(histories);
  const fetch = (
    from: number,
    offsets: number[],
    errorCode = 0,
    sentAt = journal.moment(),
  ): string => {
    const records = offsets.map((offset) => ({ offset, text: recordText("a", offset) }));
    judge.check("reader", judge.sources[0] ?? assert.fail(), from, sentAt, { errorCode, records });
    judge.confirm();
    return rules().join();
  };
  history.end(history.begin("plain", recordText("a", 0)), 0);
  assert.equal(fetch(0, [0, 1]), "");
  history.end(history.begin("plain", recordText("b", 1)), 1);
  assert.equal(fetch(2, []), "follower-uncommitted");
  assert.equal(fetch(2, [3]), "follower-gap");
  const acknowledge = history.erasing(0, 1);
  const sentAt = journal.moment();
  acknowledge();
  assert.equal(fetch(0, [0], 0, sentAt), "");
  assert.equal(fetch(0, [0]), "follower-erased");
  assert.equal(fetch(0, [1]).includes("follower-gap"), false, "an erased record is skipped");
  history.deletedBefore(1);
  assert.equal(fetch(0, [], KAFKA_ERROR.offsetOutOfRange), "");
  assert.equal(fetch(1, [], KAFKA_ERROR.offsetOutOfRange), "follower-error");
  assert.equal(fetch(1, [], KAFKA_ERROR.unknownTopicOrPartition), "follower-error");
});

test("a delayed record arrives as the answers for it have said", () => {
  const came = { offset: 4, timestampMs: 100 };
  const rules = (answers: Omit<Reminder, "at">, arrivals = [came]): string =>
    Array.from(violationsOf({ at: 100, ...answers }, arrivals), ([rule]) => rule).join();
  assert.equal(rules({ cancelled: true, cancelledAt: 5 }), "Q4");
  assert.equal(rules({ cancelled: true, cancelledAt: 5 }, []), "");
  assert.equal(rules({ found: true, cancelled: false, cancelledAt: 5 }), "");
  assert.equal(rules({ cancelled: false, cancelledAt: 4 }), "Q2");
  assert.equal(rules({ cancelled: false }, [came, came]), "Q1");
  assert.equal(rules({ found: false, cancelled: true }, []), "Q4");
  assert.deepEqual(
    ([undefined, false, "refused", true, "unknown"] as const).map((cancelled) =>
      mustArrive({ at: 0, ...(cancelled !== undefined && { cancelled }) }),
    ),
    [true, true, true, false, false],
  );
  const answers = [true, "unknown", false, "refused"] as const;
  const early = [{ offset: 4, timestampMs: 50 }];
  assert.deepEqual(
    answers.map((answer) => rules({ moved: { to: 200, answer } })),
    ["Q1", "", "", ""],
  );
  assert.deepEqual(
    answers.map((answer) => rules({ moved: { to: 0, answer } }, early)),
    ["", "", "Q1", "Q1"],
  );
});

test("the offset of a group is between its acknowledged and its requested commits", () => {
  const { histories, rules } = setUp();
  const check = Object.assign(new Commits(histories.journal), {
    acknowledged: 5,
    requested: 7,
  }).check();
  for (const offset of [4, 5, 7, 8]) check(offset);
  assert.deepEqual(rules(), ["group-offset", "group-offset"]);
});

test("a restored server has the records of the cluster, and no others", () => {
  const { histories, rules } = setUp();
  const [one, two] = [["a"], ["a", "b"]].map((records) => ({
    partitions: { "default/0": { lowest: 0, next: 2, records } },
    settings: {},
    groups: {},
  }));
  assert.ok(one !== undefined && two !== undefined);
  checkRestored(histories.journal, two, two);
  checkRestored(histories.journal, one, two);
  checkRestored(histories.journal, two, one);
  assert.deepEqual(rules(), ["restore-differs", "restore-differs"]);
});

test("a stopped compaction round excuses only the next minutes", () => {
  assert.equal(hasRecentStop([0]), false);
  assert.equal(hasRecentStop([1, 1, 1, 1, 1]), true);
  assert.equal(hasRecentStop([1, 1, 1, 1, 1, 1]), false);
  assert.equal(hasRecentStop([1, 1, 1, 1, 1, 2]), true);
});

test("an id has one job until that ends, and then another", () => {
  const rules = (changes: object): string[] => [
    ...brokenRules({
      ...{ raced: ["0/1", "0/1"], reused: "1/4", stored: ["0/1", "1/4"] },
      ...{ isCancelled: false, hasRun: true, state: "finished", ...changes },
    }),
  ];
  assert.deepEqual(rules({}), []);
  assert.deepEqual(rules({ isCancelled: true, hasRun: false, state: "cancelled" }), []);
  const stored = ["0/1", "0/2", "1/4"];
  assert.deepEqual(rules({ stored }), ["job-id-duplicate"]);
  assert.deepEqual(rules({ stored, raced: ["0/1", "0/2"] }), ["job-id-duplicate"]);
  assert.deepEqual(rules({ stored: ["1/4"] }), ["S1"]);
  assert.deepEqual(rules({ reused: "0/1", stored: ["0/1"] }), ["job-id-blocked"]);
  assert.deepEqual(rules({ hasRun: false }), ["job-outcome"]);
  assert.deepEqual(rules({ state: "unknown" }), ["job-outcome"]);
  assert.deepEqual(rules({ isCancelled: true, state: "cancelled" }), ["job-outcome"]);
});

test("a queue's job succeeds after its failure or its redrive, and keeps its data", () => {
  const rules = (changes: object): string[] => [
    ...brokenJobRules({
      ...{ kind: "dying", ends: ["dead", "finished"], isIntact: true, hasSucceeded: true },
      ...changes,
    }),
  ];
  assert.deepEqual([rules({}), rules({ kind: "flaky", ends: ["finished", "finished"] })], [[], []]);
  assert.deepEqual(rules({ hasSucceeded: false }), ["queue-outcome"]);
  assert.deepEqual(rules({ ends: ["dead", "dead"] }), ["queue-outcome"]);
  assert.deepEqual(rules({ kind: "plain" }), ["queue-outcome"]);
  assert.deepEqual(rules({ isIntact: false }), ["queue-data"]);
  assert.deepEqual(rules({ ends: ["dead", "unknown"] }), ["queue-outcome"]);
  assert.deepEqual(rules({ ends: ["dead", "unknown"], mayBeForgotten: true }), []);
});

test("a bulk cancellation stops all its jobs, and counts them unless it was repeated", () => {
  const rules = (changes: object): string[] => [
    ...brokenBulkRules({
      ...{ returned: 2, calls: 1, states: ["cancelled", "cancelled"], hasRun: false },
      ...changes,
    }),
  ];
  assert.deepEqual([rules({}), rules({ returned: 0, calls: 2 })], [[], []]);
  assert.deepEqual(rules({ returned: 1 }), ["queue-counts"]);
  assert.deepEqual(rules({ returned: 3, calls: 2 }), ["queue-counts"]);
  assert.deepEqual(rules({ states: ["cancelled", "waiting"] }), ["bulk-cancel"]);
  assert.deepEqual(rules({ hasRun: true }), ["bulk-cancel"]);
  assert.deepEqual(rules({ states: ["cancelled", undefined] }), ["bulk-cancel"]);
  assert.deepEqual(rules({ states: ["cancelled", undefined], mayBeForgotten: true }), []);
});

test("a tenant's job ends once, with its result, unless its tenant was cancelled", () => {
  const finished = { state: "finished", result: 7 };
  const cancelled = { state: "cancelled", result: undefined };
  const rules = (changes: object): string[] => [
    ...brokenTenantRules({
      ...{ tenant: "a", result: 7, handled: ["a", "a"], found: finished, outcomes: [finished] },
      ...changes,
    }),
  ];
  const left = { tenant: "leaving", handled: [], found: cancelled, outcomes: [] };
  assert.deepEqual([rules({}), rules(left)], [[], []]);
  assert.deepEqual(rules({ handled: ["a", undefined] }), ["tenant-job"]);
  assert.deepEqual(rules({ ...left, handled: ["leaving"] }), ["tenant-job"]);
  assert.deepEqual(rules({ found: { ...finished, result: 8 } }), ["job-result"]);
  assert.deepEqual(rules({ found: {} }), ["job-result"]);
  assert.deepEqual(rules({ found: {}, mayBeForgotten: true }), []);
  assert.deepEqual(rules({ outcomes: [] }), ["job-outcomes"]);
  assert.deepEqual(rules({ outcomes: [finished, finished] }), ["job-outcomes"]);
});
