import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { encodeOffsetsEntry } from "../core/entry-codec.ts";
import type { Transactions } from "#server/service";
import { TransactionCoordinator } from "./transaction-coordinator.ts";

const SENDER = { transactionalId: "copier", producer: { id: 1, epoch: 0 } };
const OFFSET = { topicId: 7, partition: 0, offset: 5, leaderEpoch: -1, metadata: "" };

/** A coordinator whose offsets wait for the log's decision until `decide` is called. */
function withWaitingOffsets() {
  const state = { term: 1, ends: 0, decide: (): void => assert.fail("no offsets wait") };
  const transactions = {
    hasIds: true,
    allPendingOffsets: () => [],
    pendingOffsets: () => [],
    addOffsets: () => new Promise<void>((resolve) => (state.decide = resolve)),
    end: () => Promise.resolve((state.ends += 1)),
  } as unknown as Transactions;
  const coordinator = new TransactionCoordinator(transactions, {
    term: () => state.term,
    createTopic: () => Promise.resolve(),
    letAppend: (append) => append(),
  });
  const entry = encodeOffsetsEntry("g", [OFFSET]);
  void coordinator.addOffsets({ ...SENDER, opens: true }, {}, () =>
    Promise.resolve({ kind: "commit", errorCodes: [0], entry }),
  );
  const end = () => coordinator.end({ ...SENDER, commit: true, raisesEpoch: false }, {});
  return { state, coordinator, end };
}

test("offsets are pending before the log has them, and the end of their transaction waits", async () => {
  const { state, coordinator, end } = withWaitingOffsets();
  const ended = end();
  await nextTurn();
  assert.deepEqual([...(await coordinator.pendingIn(new Set(["g", "h"])))], [["g", [OFFSET]]]);
  assert.equal(state.ends, 0);
  state.decide();
  await ended;
  assert.equal(state.ends, 1);
  assert.equal((await coordinator.pendingIn(new Set(["g"]))).size, 0);
});

test("a request that has waited is not executed after an election", async () => {
  const { state, end } = withWaitingOffsets();
  const ended = end();
  await nextTurn();
  state.term = 3;
  state.decide();
  await assert.rejects(ended, { code: "NOT_LEADER" });
  assert.equal(state.ends, 0);
});

test("offsets claim their group between the commit of their transaction and the table", async () => {
  const entry = encodeOffsetsEntry("g", [OFFSET]);
  const transactions = {
    hasIds: true,
    allPendingOffsets: () => [],
    pendingOffsets: () => [entry],
    end: () => Promise.resolve(),
  } as unknown as Transactions;
  const coordinator: TransactionCoordinator = new TransactionCoordinator(transactions, {
    term: () => 1,
    createTopic: () => Promise.resolve(),
    letAppend: async (append) => {
      const result = await append();
      assert.deepEqual(coordinator.pendingTopicIds("g"), [[7]]);
      return result;
    },
  });
  await coordinator.end({ ...SENDER, commit: true, raisesEpoch: false }, {});
  await nextTurn();
  assert.deepEqual(coordinator.pendingTopicIds("g"), []);
});
