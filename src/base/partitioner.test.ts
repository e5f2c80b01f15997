import assert from "node:assert/strict";
import { test } from "node:test";
import kafkajs from "kafkajs";
import { partitionOfKey } from "./partitioner.ts";

test("a key of any length gets the partition that kafkajs chooses", () => {
  const choose = kafkajs.Partitioners.DefaultPartitioner();
  for (let length = 0; length < 200; length++) {
    const key = Buffer.from(Array.from({ length }, (_, at) => (at * 151 + length * 37) % 256));
    const count = 1 + (length % 13);
    const partitionMetadata = Array.from({ length: count }, (_, partitionId) => ({
      partitionErrorCode: 0,
      partitionId,
      leader: 0,
      replicas: [],
      isr: [],
    }));
    const expected = choose({ topic: "orders", partitionMetadata, message: { key, value: null } });
    assert.equal(partitionOfKey(key, count), expected, `${length} bytes`);
  }
});
