import assert from "node:assert/strict";
import { test } from "node:test";
import { clientListGaps, ProglogError } from "#base";
import { usageOf } from "../../../test/support/client-usage.ts";
import * as baseLimits from "../../base/limits.ts";
import { clientListOf } from "./client-list.ts";
import { ClientReports } from "./client-reports.ts";
import type { ClientReportsDeps } from "./client-reports.ts";
import { QuotaTable } from "./quota-table.ts";

const ALL = { limit: 100, quotas: new QuotaTable(), isVisible: () => true };
const REPORTED = { state: "reported", omitted: 0, evicted: 0 } as const;

test("a client is summed over the servers before the list is sorted and cut", () => {
  const reports = [
    {
      ...REPORTED,
      name: "a",
      clients: [usageOf("local", 15), usageOf("spread", 10, ["x", "secret"])],
    },
    {
      ...REPORTED,
      name: "b",
      clients: [usageOf("spread", 10, ["y", "x"]), usageOf("spread", 1, [], "ann")],
    },
  ];
  const quotas = new QuotaTable([{ clientId: "spread", consumerByteRate: 7 }]);
  const list = clientListOf(reports, { limit: 1, quotas, isVisible: (name) => name !== "secret" });
  const sums = { requests: 2, bytesIn: 20, bytesOut: 0, waitedMs: 4, throttledMs: 6 };
  assert.deepEqual(list.clients, [
    {
      principal: "",
      clientId: "spread",
      hosts: ["192.0.2.1"],
      software: ["library 1.0"],
      servers: ["a", "b"],
      connections: 2,
      total: sums,
      perSecond: sums,
      topics: [
        { topic: "x", bytesInPerSecond: 20, bytesOutPerSecond: 0 },
        { topic: "y", bytesInPerSecond: 10, bytesOutPerSecond: 0 },
      ],
      consumerByteRate: 7,
    },
  ]);
  assert.deepEqual(clientListGaps(list), ["showing the busiest 1 of 3 clients"]);
  assert.deepEqual(clientListGaps(clientListOf(reports, ALL)), []);
});

test("the list names each server that is unreachable, or has more clients", async () => {
  const voters = ["a", "b", "c"].map((name, at) => ({ name, replicaId: at + 1 }));
  const configuration = {
    voters,
    votersOutgoing: [],
    learnersNext: [],
    learners: [{ name: "d", replicaId: 4 }],
  };
  const many = Array.from({ length: baseLimits.listedClientsMax + 2 }, (_, n) =>
    usageOf(`${n}`, 1),
  );
  let calls = 0;
  const call = (): Promise<Uint8Array> => {
    calls += 1;
    return Promise.reject(new ProglogError("UNAVAILABLE", ""));
  };
  const reports = new ClientReports({
    ownName: "a",
    replica: { replicaId: 1, status: { configuration } } as unknown as ClientReportsDeps["replica"],
    calls: { call, handle: () => undefined },
    usage: { list: () => many, evictedCount: 9 },
  });
  const [collected] = await Promise.all([reports.collect(), reports.collect()]);
  assert.equal(calls, 3);
  assert.deepEqual(clientListGaps(clientListOf(collected, ALL)), [
    "server a lists only its busiest clients: it left 2 out of its report, and has dropped 9 from its table since it started",
    "server b did not respond, so the figures do not include its clients",
    "server c did not respond, so the figures do not include its clients",
    "server d did not respond, so the figures do not include its clients",
    "showing the busiest 100 of 1000 clients",
  ]);
});
