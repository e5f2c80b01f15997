import assert from "node:assert/strict";
import { test } from "node:test";
import type { ServersInfo } from "#base";
import { brokersOf } from "./brokers.ts";

/** The servers that the leader `a` lists, and the number of those that are out of sync. */
function listed(others: Record<string, "ready" | "catching up" | "down">) {
  const servers = ["a", ...Object.keys(others)].map((id) => ({
    id,
    role: "voter",
    isLeader: id === "a",
  }));
  const { live, unavailable } = brokersOf({ servers } as unknown as ServersInfo, {
    name: "a",
    addressOf: (host) => ({ host, port: 9092 }),
    availability: {
      isConnected: (name) => others[name] !== "down",
      isAvailable: (name) => others[name] === "ready",
      refresh: () => Promise.resolve(),
      isCutOff: () => false,
    },
  });
  return [live.map(({ host }) => host).join(), unavailable.size];
}

test("a server that is catching up is listed only if the leader needs it for a majority", () => {
  assert.deepEqual(listed({ b: "catching up", c: "ready" }), ["a,c", 1]);
  assert.deepEqual(listed({ b: "catching up", c: "down" }), ["a,b", 2]);
});
