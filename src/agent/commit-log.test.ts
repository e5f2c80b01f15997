import assert from "node:assert/strict";
import { test } from "node:test";
import { startServer } from "../../test/support/server.ts";

const DEFAULT = { topic: "default", partition: 0 };
const ORDERS = { topic: "orders", partition: 0 };
const record = { value: new Uint8Array(1) };

test("commitLog is the partition of default, and its other members show only other topics", async (t) => {
  const { commitLog } = await startServer(t);
  await commitLog.append(record, {});
  assert.equal((await commitLog.append(record, { to: DEFAULT })).baseOffset, 1);
  const { topicEpoch = 0 } = await commitLog.append(record, { to: { ...ORDERS, create: true } });
  assert.deepEqual([commitLog.name, commitLog.highWatermark], ["default", 2]);
  assert.deepEqual([...commitLog.topics()], [commitLog.topicWithId(topicEpoch)]);
  assert.deepEqual(
    [commitLog.partition(DEFAULT), commitLog.topicWithId(0)],
    [undefined, undefined],
  );

  const orders = commitLog.partition(ORDERS) ?? assert.fail();
  assert.equal(commitLog.partition(ORDERS), orders);
  await orders.append(record, { to: DEFAULT });
  assert.deepEqual(
    [orders.name, orders.topicEpoch, orders.highWatermark],
    ["orders", topicEpoch, 2],
  );
  assert.equal((await orders.read(0, 1_000)).length, 2);
});
