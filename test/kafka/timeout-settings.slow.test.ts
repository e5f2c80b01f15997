import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { INIT_PRODUCER_ID, JOIN_GROUP } from "../../src/protocols/kafka/messages/index.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { startServer } from "../support/server.ts";

const HOUR_MS = 3_600_000;

/** Each limit is accepted, and a millisecond beyond it is not. */
async function assertLimits(
  address: string,
  [sessionMin, sessionMax]: [number, number],
  transactionMax: number,
): Promise<void> {
  using client = await KafkaClient.open(address);
  const init = async (transactionTimeoutMs: number) =>
    (await client.ask(INIT_PRODUCER_ID, 1, { transactionalId: "a", transactionTimeoutMs }))
      .errorCode;
  const join = async (sessionTimeoutMs: number) => {
    const protocols = [{ name: "range", metadata: Buffer.alloc(0) }];
    const request = {
      groupId: `${sessionTimeoutMs}`,
      sessionTimeoutMs,
      protocolType: "other",
      protocols,
    };
    return (await client.ask(JOIN_GROUP, 3, request)).errorCode;
  };
  assert.deepEqual([await init(transactionMax), await init(transactionMax + 1)], [0, 50]);
  const sessions = [sessionMin - 1, sessionMin, sessionMax, sessionMax + 1];
  assert.deepEqual(await Promise.all(sessions.map(join)), [26, 0, 0, 26]);
}

test("a server has Kafka's limits for timeouts", async (t) => {
  const { kafkaAddress = "" } = await startServer(t, { kafkaPort: "auto", kafkaGroupDelay: 0 });
  await assertLimits(kafkaAddress, [6_000, HOUR_MS / 2], HOUR_MS / 4);
});

test("the test server allows short sessions and long transactions, and takes settings", async () => {
  await using server = await startTestServer({ settings: { kafkaSessionTimeoutMax: 2 * HOUR_MS } });
  await assertLimits(server.kafka, [100, 2 * HOUR_MS], HOUR_MS);
});

test("limits that cannot work are refused", async () => {
  await assert.rejects(
    startTestServer({ settings: { kafkaSessionTimeoutMin: HOUR_MS } }),
    /exceeds --kafka-session-timeout-max \(1800000 ms\)/,
  );
  await assert.rejects(startTestServer({ settings: { kafkaTransactionTimeoutMax: 2 ** 31 } }), {
    code: "CONFIGURATION",
  });
});
