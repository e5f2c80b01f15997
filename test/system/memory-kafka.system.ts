import { test } from "node:test";
import { CONSUMER_LOADS, OTHER_LOADS } from "./memory-kafka-loads.ts";
import { serveLoads } from "./memory-kafka-run.ts";

/** The share of a load's connections in a failover. All of them take minutes. */
const FAILOVER_SHARE = process.env["KAFKA_LOADS"] === "full" ? 1 : 1 / 4;

test("one server serves a regular client through each load", (t) =>
  serveLoads(t, 1, [...CONSUMER_LOADS, ...OTHER_LOADS]));

test("three servers serve a regular client through each load and a failover", (t) => {
  const loads = CONSUMER_LOADS.map((load) => ({
    ...load,
    connections: Math.ceil(FAILOVER_SHARE * load.connections),
  }));
  return serveLoads(t, 3, loads);
});
