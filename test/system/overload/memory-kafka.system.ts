import { test } from "node:test";
import { CONSUMER_LOADS, OTHER_LOADS } from "./memory-kafka-loads.ts";
import { serveLoads } from "./memory-kafka-run.ts";

/** All loads take minutes. Without this, one server gets those of consumers, and a failover a part of the first. */
const IS_FULL = process.env["KAFKA_LOADS"] === "full";

test("one server serves a regular client through each load", (t) =>
  serveLoads(t, 1, IS_FULL ? [...CONSUMER_LOADS, ...OTHER_LOADS] : CONSUMER_LOADS));

test("three servers serve a regular client through each load and a failover", (t) => {
  const part = CONSUMER_LOADS.slice(0, 1).map((load) => ({
    ...load,
    connections: load.connections / 4,
  }));
  return serveLoads(t, 3, IS_FULL ? CONSUMER_LOADS : part);
});
