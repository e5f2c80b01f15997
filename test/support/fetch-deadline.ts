import type { TestContext } from "node:test";
import { PartitionRead } from "../../src/protocols/kafka/fetch/partition-read.ts";

/**
 * For tests that expect exact partitions in a Fetch response. After `kafkaFetchReadsMs` of real time, a server leaves
 * out the partitions that need the disk, so a stall of this process would change the response.
 */
export function disableFetchDeadline(t: TestContext): void {
  const next = Reflect.get(PartitionRead.prototype, "next");
  const unlimited: typeof next = function (this: PartitionRead, bytesMax, _endMs, beforeDiskRead) {
    return next.call(this, bytesMax, Infinity, beforeDiskRead);
  };
  t.mock.method(PartitionRead.prototype, "next", unlimited);
}
