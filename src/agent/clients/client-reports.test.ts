import assert from "node:assert/strict";
import { test } from "node:test";
import { soleVoter } from "#base";
import { QuotaServer } from "../../server/service/clients/testing/fixtures.ts";
import { ClientReports } from "./client-reports.ts";
import type { ClientReportsDeps } from "./client-reports.ts";

test("only concurrent callers share a collection, even if it has failed", async (t) => {
  const server = new QuotaServer();
  const status = { configuration: soleVoter({ replicaId: 1, name: "a" }) };
  const reports = new ClientReports({
    ownName: "a",
    replica: { replicaId: 1, status } as ClientReportsDeps["replica"],
    calls: { handle: () => undefined, call: () => assert.fail() },
    usage: server.table,
  });
  const first = reports.collect();
  assert.equal(reports.collect(), first);
  assert.equal((await first)[0]?.clients.length, 0);
  t.mock.method(server.table, "list", () => assert.fail("a bug"), { times: 1 });
  await assert.rejects(reports.collect(), /a bug/);
  server.session().count(1, 0, 0);
  assert.equal((await reports.collect())[0]?.clients.length, 1);
});
