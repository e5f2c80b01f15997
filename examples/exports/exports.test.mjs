import assert from "node:assert/strict";
import { EventEmitter, on, once } from "node:events";
import { test } from "node:test";
import { startTestServer } from "proglog/testing";
import { startExports } from "./exports.mjs";

async function start(t, services) {
  const server = await startTestServer({ clock: "manual", failOnError: true });
  const { http, close } = await startExports(server.client(), {
    writeReport: (tenant, report) => `${tenant}/${report}.csv`,
    reindex() {},
    monitor() {},
    ...services,
  });
  t.after(() => close().finally(() => server.close()));
  await once(http.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${http.address().port}`;
  const call = (method, path, headers) => fetch(url + path, { method, headers });

  async function firstEvent(tenant, headers) {
    const { body } = await call("GET", `/${tenant}/events`, headers);
    let text = "";
    for await (const chunk of body.pipeThrough(new TextDecoderStream())) {
      const [, id, data] = /^id: (.*)\ndata: (.*)\n\n/.exec((text += chunk)) ?? [];
      if (id) return { id, data: JSON.parse(data) };
    }
  }
  return { server, call, firstEvent };
}

/** Exports that run until they are cancelled. */
function endlessExports() {
  const emitter = new EventEmitter();
  const starts = on(emitter, "start");
  return {
    nextStart: async () => (await starts.next()).value[0],
    async writeReport(tenant, report, signal) {
      emitter.emit("start", `${tenant}/${report}`);
      await once(signal, "abort");
    },
  };
}

test("stores the result of an export, and shows it only to its tenant", async (t) => {
  const { server, call } = await start(t);
  await call("POST", "/acme/exports/orders");
  await server.idle();
  const job = await (await call("GET", "/acme/exports/orders")).json();
  assert.deepEqual(job, { id: "acme/orders", state: "finished", file: "acme/orders.csv" });
  assert.equal((await call("GET", "/zeta/exports/orders")).status, 404);
  assert.equal((await call("DELETE", "/acme/exports/orders")).status, 409);
});

test("streams a tenant's outcomes, and resumes after the last event", async (t) => {
  const { server, call, firstEvent } = await start(t);
  for (const path of ["/acme/exports/orders", "/zeta/exports/orders", "/acme/exports/users"]) {
    await call("POST", path);
    await server.idle();
  }
  const first = await firstEvent("acme");
  const second = await firstEvent("acme", { "last-event-id": first.id });
  assert.deepEqual([first.data.file, second.data.file], ["acme/orders.csv", "acme/users.csv"]);
});

test("cancels a running export", async (t) => {
  const { writeReport, nextStart } = endlessExports();
  const { call, firstEvent } = await start(t, { writeReport });
  await call("POST", "/acme/exports/orders");
  await nextStart();
  assert.equal((await call("POST", "/acme/exports/orders")).status, 409);
  assert.equal((await call("DELETE", "/acme/exports/orders")).status, 202);
  assert.deepEqual((await firstEvent("acme")).data, { id: "acme/orders", state: "cancelled" });
});

test("runs two exports of a tenant at a time, without delaying another tenant", async (t) => {
  const { writeReport, nextStart } = endlessExports();
  const { call } = await start(t, { writeReport });
  const paths = ["/acme/exports/a", "/acme/exports/b", "/acme/exports/c", "/zeta/exports/a"];
  for (const path of paths) await call("POST", path);
  const running = [await nextStart(), await nextStart(), await nextStart()];
  assert.deepEqual(running.sort(), ["acme/a", "acme/b", "zeta/a"]);

  await call("DELETE", "/acme/exports/a");
  assert.equal(await nextStart(), "acme/c");
  for (const path of paths) await call("DELETE", path);
});

test("re-indexes once, five seconds after a tenant's last export", async (t) => {
  const indexed = [];
  const { server, call } = await start(t, { reindex: (tenant) => indexed.push(tenant) });
  for (const report of ["orders", "users", "invoices"]) {
    await call("POST", `/acme/exports/${report}`);
    await server.idle();
    await server.advance(4_999);
  }
  assert.deepEqual(indexed, []);

  await server.advance(1);
  assert.deepEqual(indexed, ["acme"]);
});

test("reports the totals every 15 seconds", async (t) => {
  const totals = [];
  const { server, call } = await start(t, { monitor: (stats) => totals.push(stats.finished) });
  await call("POST", "/acme/exports/orders");
  await server.idle();
  await server.advance(60_000);
  assert.deepEqual(totals, [1, 1, 1, 1]);
});
