/** Waits for the batches that a server in this process prefetches for Kafka clients. */
import type { TestContext } from "node:test";
import { ReadAhead } from "../../src/protocols/kafka/fetch/read-ahead.ts";
import { untilTurn } from "./until.ts";

/**
 * Returns a function that resolves once the batches at an offset of a partition are prefetched. Call this before the
 * first fetch. `KafkaMemory.aheadBytes` cannot show that state, because it also counts reads that are still running.
 */
export function watchReadAhead(
  t: TestContext,
): (offset: number, partition?: number) => Promise<void> {
  const served = t.mock.method(ReadAhead.prototype, "served");
  return (offset, partition = 0) =>
    untilTurn(() =>
      served.mock.calls.some(
        ({ this: ahead, arguments: [log] }) =>
          log.partition === partition && (ahead as ReadAhead).readyBytes(log, offset) > 0,
      ),
    );
}
