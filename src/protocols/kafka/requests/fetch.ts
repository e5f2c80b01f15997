import { setImmediate as nextTurn } from "node:timers/promises";
import type { RequestOf, ResponseOf } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { FetchReads } from "../fetch/reads.ts";
import type { FetchContext } from "../fetch/session.ts";
import { isolationOf } from "../isolation.ts";
import * as limits from "../limits.ts";
import type { FETCH } from "../messages/index.ts";

type Request = RequestOf<typeof FETCH>;
type Response = ResponseOf<typeof FETCH>;

/**
 * Reads the batches of several partitions. Waits until there are `minBytes` of them, a partition has an error, or
 * `maxWaitMs` have passed, or for less time if other requests need its memory. Only the first batch of the response may
 * exceed the limits of the request (KIP-74).
 *
 * A response ends when it is full, or when its reads have taken `kafkaFetchReadsMs`. The connection's next fetch then
 * begins with the first partition that got nothing, and wraps around. So each partition is served within one round,
 * even if the client always asks in the same order. In a fetch session, served partitions move to the back of a queue
 * instead.
 *
 * With `read_committed`, aborted batches are left out, so the list of aborted transactions is empty. If the topic skips
 * erased records, they are left out at both isolation levels.
 *
 * A partition with archived records counts as empty until they are downloaded, so that it does not delay other
 * partitions.
 */
export async function fetch(request: Request, call: KafkaCall): Promise<Response> {
  const { fetchSession } = call.connection;
  try {
    const context = await fetchSession.begin(request, call);
    if (typeof context === "number") return { errorCode: context, responses: [] };
    return await readAndWait(request, call, context);
  } finally {
    fetchSession.end();
  }
}

async function readAndWait(
  request: Request,
  call: KafkaCall,
  context: FetchContext,
): Promise<Response> {
  const reads = new FetchReads(request, call, context);
  const isCommittedOnly = isolationOf(request.isolationLevel) === "committed";
  const endMs = call.memory.arrivedAtMs + Math.min(request.maxWaitMs, limits.kafkaWaitMsMax);
  try {
    await reads.open();
    for (;;) {
      await reads.advance();
      const leftMs = endMs - performance.now();
      if (reads.isComplete || leftMs <= 0 || call.ending.aborted) {
        call.services.observer.count("read_records_total", reads.records);
        return { sessionId: context.sessionId, responses: await reads.respond() };
      }
      await reads.nextCommit(leftMs);
      // As in Kafka, let the EndTxn response go out first, because a record's handler may use the same producer.
      if (isCommittedOnly && call.services.transactions.hasIds) await nextTurn();
    }
  } finally {
    reads.close();
  }
}
