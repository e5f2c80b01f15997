import { test } from "node:test";
import { CONSUMER_LOADS, OTHER_LOADS } from "./memory-kafka-loads.ts";
import type { KafkaLoad } from "./memory-kafka-loads.ts";
import { serveLoads } from "./memory-kafka-run.ts";

/** All loads take minutes. Without this, one server gets a part of those of consumers, and a failover of the first. */
const IS_FULL = process.env["KAFKA_LOADS"] === "full";

function quarterOf(load: KafkaLoad): KafkaLoad {
  return { ...load, name: `a quarter of ${load.name}`, connections: load.connections / 4 };
}

/** The first two name 10,000 partitions in each request, and take nearly all of the time. */
const PARTS = CONSUMER_LOADS.map((load, at) => (at < 2 ? quarterOf(load) : load));

test("one server serves a regular client through each load", (t) =>
  serveLoads(t, 1, IS_FULL ? [...CONSUMER_LOADS, ...OTHER_LOADS] : PARTS));

test("three servers serve a regular client through each load and a failover", (t) =>
  serveLoads(t, 3, IS_FULL ? CONSUMER_LOADS : PARTS.slice(0, 1)));
