import type { RequestedTarget } from "#api/codecs";
import { DEFAULT_TOPIC, systemClock, TestLink } from "#base";
import {
  checkTablePartition,
  openTable,
  type Table,
  type TableOptions,
  type TableSource,
  type TopicEnds,
  topicEndsOf,
} from "#clients/core";
import type { Calls } from "../calls.ts";
import { describeTopic } from "../topics/administration.ts";
import { warn } from "../warnings.ts";
import { topicOffsets } from "./topic-offsets.ts";
import { TopicStream } from "./topic-stream.ts";

/** `Topic.table` over gRPC. */
export async function tableOf(
  calls: Calls,
  { log, partition }: RequestedTarget,
  options: TableOptions,
): Promise<Table<unknown>> {
  checkTablePartition(partition);
  const topic = log || DEFAULT_TOPIC;
  const source: TableSource = {
    topic,
    clock: systemClock,
    testServer: new TestLink(calls.address).server,
    warn,
    ends: (signal) => endsOf(calls, topic, signal),
    records: ({ from, follow, signal }, topicEpoch) => {
      const consistency = follow ? "stale" : "linearizable";
      return new TopicStream(calls, topic, { from, follow, consistency, signal }, topicEpoch);
    },
  };
  return openTable(source, options);
}

async function endsOf(calls: Calls, log: string, signal: AbortSignal): Promise<TopicEnds> {
  const [offsets, topic] = await Promise.all([
    topicOffsets(calls, { log }, { signal, consistency: "linearizable" }),
    log === DEFAULT_TOPIC ? undefined : describeTopic(calls, log, { signal }),
  ]);
  return topicEndsOf(offsets, offsets[0]?.topicEpoch, topic);
}
