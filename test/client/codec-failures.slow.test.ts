/** A temporary failure of a codec is retried, and is never "invalid", in each way of reading. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Deferred } from "../../src/base/index.ts";
import { isTemporary } from "../../src/clients/core/index.ts";
import { type Codec, connect, type ProglogError, text } from "../../src/clients/node/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";

const server = await startTestServer();
const client = server.client();
const impatient = connect(server.address, {
  retry: { attemptsMax: 2, delayMsMin: 1, delayMsMax: 1 },
});
after(async () => {
  await impatient.close();
  await server.close();
});

const VALUES = ["a", "b", "c"];
await client.createTopic("words");
for (const value of VALUES) await client.topic("words").produce({ key: value, value });

const REFUSED = new Error("the registry failed", { cause: { code: "ECONNREFUSED" } });

/** Fails for the value "b". */
function failing(times: number, onFailure?: () => void): Codec<string> {
  let left = times;
  return {
    encode: (value) => text.encode(value),
    async decode(bytes) {
      const value = await text.decode(bytes);
      if (value !== "b" || left-- <= 0) return value;
      onFailure?.();
      throw REFUSED;
    },
  };
}

async function valuesOf(records: AsyncIterable<object>): Promise<unknown[]> {
  const values: unknown[] = [];
  for await (const record of records) values.push("value" in record ? record.value : "invalid");
  return values;
}

test("errors of the network and retryable ones are temporary, also as causes", () => {
  const cycle = new Error("cycle");
  cycle.cause = cycle;
  const timeout = new DOMException("late", "TimeoutError");
  const temporary = [REFUSED, { retryable: true }, new TypeError("fetch failed"), timeout];
  for (const error of [...temporary, new AggregateError([REFUSED])]) assert.ok(isTemporary(error));
  const quoting = new SyntaxError('"connect ECONNREFUSED" is not valid JSON');
  for (const error of [quoting, cycle, { code: "ENOENT" }, "ECONNRESET", null]) {
    assert.ok(!isTemporary(error));
  }
});

for (const way of ["run", "runBatch", "loop"] as const) {
  test(`a consumer retries in ${way}, keeps the order, and reports the failure`, async () => {
    const seen: string[] = [];
    const codes: string[] = [];
    const consumer = client
      .topic("words")
      .typed(failing(5))
      .consumer(way, {
        follow: false,
        order: "partition",
        backoff: { delayMsMin: 0, delayMsMax: 0 },
        onError: (error) => void codes.push((error as ProglogError).code),
      });
    if (way === "run") await consumer.run(({ value }) => seen.push(value));
    else if (way === "loop") for await (const { value } of consumer) seen.push(value);
    else await consumer.runBatch((records) => seen.push(...records.map(({ value }) => value)));
    assert.deepEqual(seen, VALUES);
    assert.deepEqual([...new Set(codes)], ["UNAVAILABLE"]);
  });
}

test("reads, streams and tables retry", async () => {
  const one = () => client.topic("words").typed(failing(2));
  const whole = () => client.topic("words", { partition: "all" }).typed(failing(2));
  assert.equal((await one().read(1)).isValid, true);
  for (const topic of [one, whole]) {
    assert.deepEqual(await valuesOf(topic().records()), VALUES);
    assert.deepEqual(await valuesOf(topic().values({ onInvalid: () => assert.fail() })), VALUES);
    await using table = await topic().table();
    assert.deepEqual([...table.values()], VALUES);
  }
});

test("a stream that gives up is retryable, and its position is at the record", async () => {
  const records = impatient.topic("words", { partition: "all" }).typed(failing(Infinity)).records();
  await assert.rejects(valuesOf(records), { code: "UNAVAILABLE", retryable: true, cause: REFUSED });
  assert.deepEqual(records.position, [1]);
});

test("a stream can be closed or aborted while it retries", async () => {
  for (const how of ["close", "closeSignal", "signal"] as const) {
    const failed = new Deferred<void>();
    const stop = new AbortController();
    const topic = client.topic("words").typed(failing(Infinity, () => failed.resolve()));
    const records = topic.records({
      from: 0,
      follow: true,
      ...(how !== "close" && { [how]: stop.signal }),
    });
    const values = valuesOf(records);
    await failed.promise;
    if (how === "close") await records.close();
    else stop.abort();
    if (how === "signal") await assert.rejects(values, { code: "CANCELLED" });
    else assert.deepEqual(await values, ["a"]);
  }
});

test("a temporary failure of encode is retryable", async () => {
  const topic = client.topic("words").typed({ ...text, encode: () => Promise.reject(REFUSED) });
  await assert.rejects(topic.produce("d"), { code: "UNAVAILABLE", notAppended: true });
});
