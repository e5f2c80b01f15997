/** Records that are appended in a span carry its trace. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { after, before, describe, test } from "node:test";
import {
  type Context,
  context,
  type ContextManager,
  createTraceState,
  INVALID_SPAN_CONTEXT,
  propagation,
  ROOT_CONTEXT,
  trace,
} from "@opentelemetry/api";
import { W3CTraceContextPropagator } from "@opentelemetry/core";
import { limits } from "../../src/base/index.ts";
import { type Client, connect } from "../../src/clients/node/index.ts";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";

const SPAN = { traceId: "ab".repeat(16), spanId: "cd".repeat(8), traceFlags: 1 };
const PARENT = `00-${SPAN.traceId}-${SPAN.spanId}-01`;
const IN_SPAN = trace.setSpanContext(ROOT_CONTEXT, SPAN);
const RECORD = { key: "k", value: "v" };

let server: TestServer;
let client: Client;

async function parentsIn(topic: string): Promise<(string | undefined)[]> {
  const parents: (string | undefined)[] = [];
  for await (const record of client.topic(topic).records({ consistency: "linearizable" })) {
    parents.push(record.headerText("traceparent"));
  }
  return parents;
}

describe("trace headers", () => {
  const storage = new AsyncLocalStorage<Context>();
  const manager: ContextManager = {
    active: () => storage.getStore() ?? ROOT_CONTEXT,
    with: (active, call, self, ...args) => storage.run(active, () => call.apply(self, args)),
    bind: (_, target) => target,
    enable: () => manager,
    disable: () => manager,
  };
  before(async () => {
    server = await startTestServer();
    client = server.client();
    context.setGlobalContextManager(manager);
    propagation.setGlobalPropagator(new W3CTraceContextPropagator());
  });
  after(() => {
    context.disable();
    propagation.disable();
    storage.disable();
    return server.close();
  });

  for (const [name, active, traceHeaders, expected] of [
    ["span", IN_SPAN, undefined, PARENT],
    ["off", IN_SPAN, false, undefined],
    ["no-span", ROOT_CONTEXT, true, undefined],
    ["invalid-span", trace.setSpanContext(ROOT_CONTEXT, INVALID_SPAN_CONTEXT), true, undefined],
  ] as const) {
    test(`each way to append: ${name}`, async () => {
      await using own = connect(server.address, { traceHeaders });
      await own.createTopic(name);
      await context.with(active, async () => {
        await own.topic(name).produce(RECORD);
        await own.topic(name, { partition: "all" }).produce(RECORD);
        await own.topic(name).typed().produce(1);
        await own.produceAll([{ topic: name, partition: "all", records: [RECORD] }]);
        // The second record waits for room.
        await using producer = own.topic(name).producer({ bufferBytesMax: 1 });
        await Promise.all([producer.send(RECORD), producer.send(RECORD)]);
      });
      assert.deepEqual(await parentsIn(name), Array(6).fill(expected));
    });
  }

  test("a record keeps its own trace, and gets the state of the span otherwise", async () => {
    const topic = client.topic("own", { create: true });
    const span = { ...SPAN, traceFlags: 0, traceState: createTraceState("a=1") };
    await context.with(trace.setSpanContext(ROOT_CONTEXT, span), async () => {
      await topic.produce({ value: "", headers: { traceparent: "own" } });
      await topic.produce({ value: "", headers: { kind: "a" } });
    });
    assert.deepEqual(await parentsIn("own"), ["own", PARENT.replace(/01$/, "00")]);
    const second = await topic.read(1);
    assert.deepEqual([second.headerText("kind"), second.headerText("tracestate")], ["a", "a=1"]);
  });

  test("records, appends and outputs without room for the trace are stored without it", async () => {
    const full = client.topic("full", { create: true });
    const source = client.topic("source", { create: true });
    const filling = (bytes: number) =>
      Array.from({ length: 16 }, () => ({ value: new Uint8Array(bytes / 16 - 60) }));
    const headers = Array.from({ length: limits.recordHeadersMax }, () => ({
      key: "h",
      value: "",
    }));
    await context.with(IN_SPAN, async () => {
      await full.produce({ value: new Uint8Array(limits.recordBytesMax) });
      await full.produce({ value: "", headers });
      await client.produceAll(
        filling(limits.batchBytesMax - 1_024).map((record) => ({
          topic: "full",
          records: [record],
        })),
      );
      await source.produce(RECORD);
    });
    await source.consumer("g", { follow: false, attempts: 1 }).run((record) => {
      for (const output of filling(limits.workOutputsBytesMax)) record.produce("full", output);
    });
    assert.deepEqual(await parentsIn("full"), Array(34).fill(undefined));
  });
});
