import assert from "node:assert/strict";
import { test } from "node:test";
import { CONSUMERS_TOPIC, ProglogError } from "#base";
import { findPartition } from "#server/service";
import { withRig } from "./testing/rig.ts";

test("damaged state is named once in the log, and its repair brings the groups back", (t) =>
  withRig(async (rig) => {
    await rig.produce(["a"]);
    await rig.leaseOne();
    const log = findPartition(rig.topics, { topic: CONSUMERS_TOPIC, partition: 0 });
    const lost = new ProglogError("DATA_LOSS", "the records at offsets 0 to 0 are damaged");
    const read = t.mock.method(log, "read", () => Promise.reject(lost));
    await assert.rejects(rig.failOver(), {
      code: "DATA_LOSS",
      message: /topic __proglog_consumers.*offsets 0 to 0.*delete __proglog_consumers --force/,
    });
    await rig.until(() => read.mock.callCount() > 2, 100);
    assert.deepEqual(
      [rig.events, rig.consumers.damage?.code],
      [["consumer.state-damaged"], "DATA_LOSS"],
    );
    read.mock.restore();
    await rig.until(() => rig.consumers.table !== undefined, 100);
    assert.deepEqual([rig.consumers.damage, rig.summary.leasedRecords], [undefined, 1]);
  }));
