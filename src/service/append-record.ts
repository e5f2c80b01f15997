import { BATCH_OVERHEAD_BYTES, BatchBuilder, hasAppendTimes, recordSize } from "../base/index.ts";
import type { AppendAnswer, AppendOptions, RecordInput } from "../base/index.ts";
import type { Topics } from "./topics.ts";

/**
 * A header is three objects of about 200 bytes together, whatever its content. The log counts only
 * its size in a batch.
 */
const HEADERS_AS_OBJECTS_MAX = 4;

/**
 * Appends one record. A record with many headers is encoded first, so that it takes less memory
 * while it waits: an empty header then takes two bytes. Throws the errors of `checkRecord`;
 * otherwise the same as `Topics.append`.
 */
export function appendRecord(
  topics: Topics,
  record: RecordInput,
  options: AppendOptions,
): Promise<AppendAnswer> {
  const { headers = [] } = record;
  if (headers.length <= HEADERS_AS_OBJECTS_MAX) return topics.append(record, options);
  return appendEncoded(topics, record, options);
}

async function appendEncoded(
  topics: Topics,
  record: RecordInput,
  { stamp, ...rest }: AppendOptions,
): Promise<AppendAnswer> {
  const builder = new BatchBuilder({ capacityBytes: BATCH_OVERHEAD_BYTES + recordSize(record) });
  const nowMs = Date.now();
  builder.add(record, nowMs);
  const answer = await topics.appendBatch(builder.finish({ stamp }), rest);
  const topic = answer.topicEpoch === undefined ? undefined : topics.withId(answer.topicEpoch);
  if (topic !== undefined && hasAppendTimes(topic.settings)) return answer;
  // The server assigned the time of a duplicate at the first attempt, shortly after that time.
  const timestampMs = record.timestampMs || (answer.duplicate ? answer.timestampMs : nowMs);
  return { ...answer, timestampMs };
}
