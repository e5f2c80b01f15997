import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeBatch, ProglogError, silentObserver } from "../base/index.ts";
import type { AppendStream } from "../base/index.ts";
import { ClusterLog } from "./cluster-log.ts";
import type { AppendGate } from "./cluster-log.ts";
import { record, rejects, startFixture } from "./testing/harness.ts";
import { withReplica } from "./testing/sole-voter.ts";

class Gate implements AppendGate {
  refusal: ProglogError | undefined;
  inFlight = 0;
  enter(): ProglogError | undefined {
    if (this.refusal === undefined) this.inFlight += 1;
    return this.refusal;
  }
  leave(): void {
    this.inFlight -= 1;
  }
}

test("an append passes the gate, is counted once, and leaves the gate when it is answered", async () => {
  const { replica } = await startFixture();
  const gate = new Gate();
  const counts: Record<string, number> = {};
  const log = new ClusterLog(replica, {
    gate,
    ask: () => assert.fail("this server is the leader"),
    observer: {
      ...silentObserver,
      count: (name, by = 1) => (counts[name] = (counts[name] ?? 0) + by),
    },
  });
  const appended = log.append(record);
  assert.equal(gate.inFlight, 1);
  await appended;
  await log.createProducer("p");
  assert.equal(gate.inFlight, 0);

  gate.refusal = new ProglogError("UNAVAILABLE", "the server is stopping", { notAppended: true });
  const stream: AppendStream = {};
  await rejects(log.append(record, { stream }), "UNAVAILABLE", true);
  assert.equal(stream.failed?.code, "UNAVAILABLE", "later appends of the stream are refused too");
  await rejects(log.createProducer("p"), "UNAVAILABLE", true);
  assert.deepEqual([gate.inFlight, replica.highWatermark], [0, 1]);
  assert.deepEqual(counts, {
    appended_records_total: 1,
    appended_bytes_total: 1,
    append_failures_total: 1,
  });
});

test("an append to several partitions is counted like others", () =>
  withReplica(async (replica) => {
    const counts: Record<string, number> = {};
    const count = (name: string, by = 1): number => (counts[name] = (counts[name] ?? 0) + by);
    const log = new ClusterLog(replica, {
      gate: new Gate(),
      ask: () => assert.fail("this server is the leader"),
      observer: { ...silentObserver, count },
    });
    const part = (topic: string, create: boolean) => ({
      to: { topic, partition: 0, create },
      batch: encodeBatch([record, record], { nowMs: 1 }),
    });
    await log.appendAll([part("a", true), part("b", true)]);
    await rejects(log.appendAll([part("c", false)]), "UNKNOWN_LOG", true);
    assert.deepEqual(counts, {
      appended_records_total: 4,
      appended_bytes_total: 2 * part("a", true).batch.length,
      append_failures_total: 1,
    });
  }));
