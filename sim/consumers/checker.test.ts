import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { LeasedRecord, WorkRequest } from "../../src/base/index.ts";
import { LeaseChecker, type Place } from "./checker.ts";

describe("the checks of consumers", () => {
  const at = (offset: number): Place => ({ topic: "t", partition: 0, offset });

  /** With two records of one key. */
  function rulesOf(action: (checker: LeaseChecker) => void): string[] {
    const rules: string[] = [];
    const plan = { name: "g", order: "key", attempts: 2, leaseMs: 100 } as const;
    const promises = { hasOnlyPoison: true, hasNoExpiries: true };
    const checker = new LeaseChecker(plan, promises, (rule) => void rules.push(rule));
    for (const offset of [0, 1]) checker.produced(at(offset), offset, "k");
    action(checker);
    return rules;
  }

  test("a record that starts before the previous one is handled, or after the next one", () => {
    const found = rulesOf((checker) => {
      checker.started(at(1), 1, 1);
      checker.started(at(0), 0, 1);
    });
    assert.deepEqual(found, ["W1", "W1"]);
  });

  test("a second lease while the first is valid", () => {
    const found = rulesOf((checker) => {
      for (const nowMs of [0, 100, 199]) {
        const request = { requestId: String(nowMs), results: [] } as unknown as WorkRequest;
        const records = [{ offset: 0 } as LeasedRecord];
        const lease = { lease: String(nowMs), topic: "t", partition: 0, attempt: 1, records };
        checker.sent(request, nowMs);
        checker.answered(request, { leases: [lease], refused: [], lagRecords: 2 }, nowMs, nowMs);
      }
    });
    assert.deepEqual(found, ["W2"]);
  });

  test("a second output, a dead letter without cause, and an expiry without a fault", () => {
    const found = rulesOf((checker) => {
      checker.output("t/0/0");
      checker.output("t/0/0");
      checker.deadLetter({ topic: "dead", partition: 0, offset: 0 }, 1, "k", "the lease expired");
      checker.started(at(0), 0, 2);
    });
    assert.deepEqual(found, ["W3", "W4", "W5"]);
  });

  test("a letter without an error, and a record that passes a redriven job", () => {
    const found = rulesOf((checker) => {
      checker.at(at(0)).isRejected = checker.at(at(1)).isHandled = true;
      checker.deadLetter({ topic: "dead", partition: 0, offset: 0 }, 0, "k", "");
      for (const letter of checker.letters) letter.isDue = true;
      checker.produced(at(2), 2, "k");
      checker.started(at(2), 2, 1);
    });
    assert.deepEqual(found, ["W4", "W8"]);
  });

  test("a letter starts only after its redrive, which copies no letter", () => {
    const letterAt = (offset: number): Place => ({ topic: "dead", partition: 0, offset });
    const found = rulesOf((checker) => {
      checker.at(at(0)).isRejected = checker.at(at(1)).isHandled = true;
      checker.deadLetter(letterAt(0), 0, "k", "rejected");
      checker.started(letterAt(0), 0, 1);
      checker.chosen(checker.at(letterAt(0)));
      checker.deadLetter(letterAt(1), 0, "k", "rejected");
    });
    assert.deepEqual(found, ["W8", "W4"]);
  });
});
