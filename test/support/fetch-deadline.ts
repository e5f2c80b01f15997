import type { TestContext } from "node:test";
import { PartitionRead } from "../../src/protocols/kafka/fetch/partition-read.ts";
import { FoundBatches } from "../../src/storage/log/read/found-batches.ts";

/**
 * For tests that expect exact batches in a Fetch response or in the read-ahead. These limits count real time, so a slow
 * disk or a stall of this process would change the result:
 *
 * - After `kafkaFetchReadsMs`, a response leaves out the partitions that need the disk.
 * - After `partitionReadMs`, a read returns the batches that it has found so far.
 * - After `kafkaAheadChecksMax` timer intervals, a read-ahead is discarded.
 */
export function disableFetchDeadline(t: TestContext): void {
  const next = Reflect.get(PartitionRead.prototype, "next");
  const unlimited: typeof next = function (this: PartitionRead, bytesMax, _endMs, beforeDiskRead) {
    return next.call(this, bytesMax, Infinity, beforeDiskRead);
  };
  t.mock.method(PartitionRead.prototype, "next", unlimited);
  t.mock.getter(FoundBatches.prototype, "isLate", () => false);

  // The read-ahead's timer is private, and other timers have the same interval, so only the caller identifies it.
  const { setInterval } = globalThis;
  t.mock.method(
    globalThis,
    "setInterval",
    (tick: (...args: unknown[]) => void, ms: number, ...args: unknown[]) => {
      const isExpiry = /fetch[\\/]read-ahead\.ts/.test(new Error().stack ?? "");
      return setInterval(isExpiry ? () => undefined : tick, ms, ...args);
    },
  );
}
