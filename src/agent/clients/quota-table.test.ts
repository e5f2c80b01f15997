import assert from "node:assert/strict";
import { test } from "node:test";
import type { QuotaEntity } from "#base";
import { QuotaTable } from "./quota-table.ts";

const PRODUCER = "producer_byte_rate";

/** Kafka's order, with whether another user and another client id are in the same bucket. */
const LEVELS: readonly [QuotaEntity, sharedBy: "users" | "client ids" | "nothing"][] = [
  [{ user: "ann", clientId: "app" }, "nothing"],
  [{ user: "ann", defaultClientId: true }, "nothing"],
  [{ user: "ann" }, "client ids"],
  [{ defaultUser: true, clientId: "app" }, "nothing"],
  [{ defaultUser: true, defaultClientId: true }, "nothing"],
  [{ defaultUser: true }, "client ids"],
  [{ clientId: "app" }, "users"],
  [{ defaultClientId: true }, "users"],
];

test("the most specific quota applies, and is shared by the names that it does not mention", () => {
  let table = new QuotaTable(
    LEVELS.map(([entity], at) => ({ ...entity, producerByteRate: at + 1 })),
  );
  for (const [at, [entity, sharedBy]] of LEVELS.entries()) {
    const { bytesPerSecond, bucket } = table.quotaOf(PRODUCER, "ann", "app") ?? assert.fail();
    assert.equal(bytesPerSecond, at + 1);
    assert.equal(table.quotaOf(PRODUCER, "bob", "app")?.bucket === bucket, sharedBy === "users");
    assert.equal(
      table.quotaOf(PRODUCER, "ann", "web")?.bucket === bucket,
      sharedBy === "client ids",
    );
    table = table.with([{ ...entity, producerByteRate: 0 }]);
  }
  assert.deepEqual(table.quotas, []);
});

test("each rate is changed and looked up separately", () => {
  const table = new QuotaTable([
    { user: "ann", producerByteRate: 1, consumerByteRate: 2 },
    { user: "ann", consumerByteRate: 0 },
    { defaultUser: true, consumerByteRate: 3 },
  ]);
  assert.equal(table.quotaOf(PRODUCER, "ann", "")?.bytesPerSecond, 1);
  assert.equal(table.quotaOf("consumer_byte_rate", "ann", "")?.bytesPerSecond, 3);
  assert.equal(table.quotaOf(PRODUCER, "bob", ""), undefined);
});

test("a client cannot evade a default by omitting a name, or pose as one", () => {
  const table = new QuotaTable([
    { defaultClientId: true, producerByteRate: 1 },
    { clientId: "*", producerByteRate: 2 },
    { user: "anonymous", consumerByteRate: 3 },
  ]);
  assert.equal(table.quotaOf(PRODUCER, "", "")?.bytesPerSecond, 1);
  assert.equal(table.quotaOf(PRODUCER, "", "app")?.bytesPerSecond, 1);
  assert.equal(table.quotaOf("consumer_byte_rate", "", "app")?.bytesPerSecond, 3);
});

test("the stored format is fixed, and other records are rejected", () => {
  const stored =
    '{"version":1,"quotas":[{"defaultUser":true,"clientId":"a","consumerByteRate":5}]}';
  assert.equal(QuotaTable.decode(Buffer.from(stored)).encode().toString(), stored);
  const rows = ["null", '{"user":1}', '{"user":"a","producerByteRate":-1}'];
  const others = rows.map((row) => `{"version":1,"quotas":[${row}]}`);
  for (const text of ["", "null", '{"version":2,"quotas":[]}', ...others]) {
    assert.throws(() => QuotaTable.decode(Buffer.from(text)), { code: "UNSUPPORTED_FORMAT" }, text);
  }
});
