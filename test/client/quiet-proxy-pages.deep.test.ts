/** The browser client behind an HTTP proxy that ends requests without traffic. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request as forward, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { describe, test, type TestContext } from "node:test";

import { limits } from "../../src/base/index.ts";
import { connect, type HttpLog } from "../../src/clients/browser/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { until } from "../support/cluster.ts";

const QUIET_MS = 10;
const CUTS = limits.followRetryAttemptsMax + 5;

type Cut = (response: ServerResponse) => void;
const end: Cut = (response) => response.end();
const destroy: Cut = (response) => response.destroy();
const timeOut: Cut = (response) => response.writeHead(408).end();

/**
 * A server with the topic `orders`, behind a proxy that cuts streams and polls. With `dropsRecords`, no
 * stream passes a record on.
 */
async function behindProxy(t: TestContext, cut: Cut, dropsRecords = false) {
  const server = await startTestServer();
  await server.client().createTopic("orders", { partitions: 2 });
  const counts = { cuts: 0 };
  const proxy = createServer((request, response) => {
    const { method, headers, url = "" } = request;
    const call = forward(server.httpUrl + url, { method, headers, agent: false });
    const isStream = headers.accept?.includes("text/event-stream") === true;
    let quiet: NodeJS.Timeout | undefined;
    const cutLater = (): void => {
      quiet = setTimeout(() => {
        counts.cuts += 1;
        call.destroy();
        cut(response);
      }, QUIET_MS);
    };
    call.on("error", () => undefined);
    call.on("response", (answer) => {
      clearTimeout(quiet);
      response.writeHead(answer.statusCode ?? 502, answer.headers).flushHeaders();
      if (isStream) cutLater();
      answer.on("error", () => undefined);
      if (!(isStream && dropsRecords)) answer.pipe(response);
    });
    // Only a poll that waits is quiet, however busy the machine is.
    request.on("data", (body: Buffer) => /"wait_ms":[1-9]/.test(String(body)) && cutLater());
    request.pipe(call);
    response.on("close", () => {
      clearTimeout(quiet);
      call.destroy();
    });
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  t.after(async () => {
    proxy.close().closeAllConnections();
    await server.close();
  });
  const log = connect(`http://127.0.0.1:${(proxy.address() as AddressInfo).port}`);
  return { log, counts, orders: server.client().topic("orders", { partition: 1 }) };
}

const READERS = {
  "a partition": (log: HttpLog) => log.topic("orders", { partition: 1 }).records({ follow: true }),
  "a whole topic": (log: HttpLog) =>
    log.topic("orders", { partition: "all" }).records({ follow: true }),
};

/** Shortens the pauses between attempts, which have 50 ms to 2 s, and no timer of the server. */
function hurry(t: TestContext): void {
  const real = setTimeout;
  const hurried = (run: () => void, ms: number, ...args: []): NodeJS.Timeout =>
    real(run, new Error().stack?.includes("browser/retries") === true ? 1 : ms, ...args);
  t.mock.method(globalThis, "setTimeout", hurried);
}

describe("a web page behind a proxy that ends quiet requests", () => {
  for (const [name, read] of Object.entries(READERS)) {
    for (const cut of [end, destroy]) {
      test(`follows ${name} after any number of calls of ${cut.name}()`, async (t) => {
        hurry(t);
        const { log, counts, orders } = await behindProxy(t, cut);
        await orders.produce({ value: "first" });
        await using records = read(log);
        assert.equal((await records.next()).value?.text(), "first");
        const next = records.next();
        const cutsMin = counts.cuts + CUTS;
        await Promise.race([next, until(() => counts.cuts >= cutsMin, "the stream was not cut")]);
        await orders.produce({ value: "second" });
        assert.equal((await next).value?.text(), "second");
      });
    }

    test(`gets an error if the streams of ${name} end without its next record`, async (t) => {
      hurry(t);
      const { log, counts, orders } = await behindProxy(t, end, true);
      await orders.produce({ value: "lost" });
      await using records = read(log);
      const tried = until(() => counts.cuts >= limits.followRetryAttemptsMax, "too few attempts");
      const failed = assert.rejects(records.next(), { code: "UNAVAILABLE" });
      await Promise.all([failed, tried]);
    });
  }

  test("waits for an offset beyond the end", async (t) => {
    hurry(t);
    const { log, counts, orders } = await behindProxy(t, end);
    await using records = log.topic("orders", { partition: 1 }).records({ from: 1, follow: true });
    const next = records.next();
    await Promise.race([next, until(() => counts.cuts >= CUTS, "the stream was not cut")]);
    for (const value of ["skipped", "wanted"]) await orders.produce({ value });
    assert.equal((await next).value?.text(), "wanted");
  });

  test("has a consumer that continues without an error", async (t) => {
    const { log, counts, orders } = await behindProxy(t, timeOut);
    const errors: unknown[] = [];
    const onError = (error: unknown): void => void errors.push(error);
    const consumer = log.topic("orders").consumer("billing", { onError });
    const handled: string[] = [];
    const running = consumer.run((record) => void handled.push(record.text()));
    const isCut = (): boolean => counts.cuts > limits.retryAttemptsMax;
    await Promise.race([running, until(isCut, "no poll was cut")]);
    await orders.produce({ value: "a" });
    await Promise.race([running, until(() => handled.length > 0, "the record was not handled")]);
    await consumer.close();
    assert.deepEqual([handled, errors], [["a"], []]);
  });
});
