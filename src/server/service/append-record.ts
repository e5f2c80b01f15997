import {
  BATCH_OVERHEAD_BYTES,
  BatchBuilder,
  hasAppendTimes,
  ProglogError,
  recordSize,
  withFields,
} from "#base";
import type {
  AppendResponse,
  AppendOptions,
  AppendOrigin,
  AppendOutcome,
  AppendTarget,
  RecordInput,
} from "#base";
import { failureOf } from "./failures.ts";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "./limits.ts";
import type { Topics } from "./topics.ts";

/**
 * A record with more headers than this is encoded before its append is queued. Each decoded header takes about 200
 * bytes of heap (three objects), even if it is empty. The log accounts only for the encoded size, so it would
 * underestimate the record's memory.
 */
const HEADERS_AS_OBJECTS_MAX = 4;

/**
 * Appends one record like `Topics.append`, and can also throw the errors of `checkRecord`. A record with many headers
 * is encoded first, so that it uses less memory while it is queued. An empty header takes only two bytes once encoded.
 */
export function appendRecord(
  topics: Topics,
  record: RecordInput,
  options: AppendOptions,
): Promise<AppendResponse> {
  if (hasManyHeaders(record) && recordSize(record) <= baseLimits.recordBytesMax) {
    return appendEncoded(topics, record, options);
  }
  return topics.append(record, options);
}

function hasManyHeaders({ headers }: RecordInput): boolean {
  return headers !== undefined && headers.length > HEADERS_AS_OBJECTS_MAX;
}

/**
 * Appends the record as a batch of its own. Do not use `await` here: the suspended function would keep `record` and its
 * decoded headers in memory until the append finishes.
 */
async function appendEncoded(
  topics: Topics,
  record: RecordInput,
  options: AppendOptions,
): Promise<AppendResponse> {
  const builder = new BatchBuilder({ capacityBytes: BATCH_OVERHEAD_BYTES + recordSize(record) });
  builder.add(record, 0);
  const { timestampMs = 0 } = record;
  const batch = builder.finish({ stamp: options.stamp });
  if (timestampMs === 0) {
    return topics.appendBatch(batch, withFields(options, { assignsTimes: true }));
  }
  return topics
    .appendBatch(batch, options)
    .then((result) =>
      replacesTimestamps(topics, result) ? result : withFields(result, { timestampMs }),
    );
}

/** Appends several records that arrived already encoded as one batch (`RecordAppend.batch`). */
export async function appendPacked(
  topics: Topics,
  batch: Uint8Array,
  options: AppendOptions,
): Promise<AppendResponse> {
  const result = await topics.appendBatch(batch, withFields(options, { assignsTimes: true }));
  return replacesTimestamps(topics, result)
    ? withFields(result, { replacedTimestamps: true })
    : result;
}

function replacesTimestamps(topics: Topics, { topicEpoch }: AppendResponse): boolean {
  const topic = topicEpoch === undefined ? undefined : topics.withId(topicEpoch);
  return topic !== undefined && hasAppendTimes(topic.settings);
}

/** The append of one record, as a protocol has decoded it. */
export interface RecordAppend extends Pick<AppendOptions, "expectedOffset" | "stamp"> {
  readonly record: RecordInput;
  /**
   * If set, this batch of several records is appended instead of `record`. A record in the batch has the timestamp 0 if
   * the client did not set one.
   */
  readonly batch?: Uint8Array | undefined;
  readonly to: AppendTarget;
}

/** Small, unconditional appends to one partition, which share a Raft proposal. */
interface Run {
  readonly to: AppendTarget;
  readonly records: RecordInput[];
  /** For each element of `records`, its index in the `appends` argument of `appendRecords`. */
  readonly positions: number[];
  bytes: number;
}

/**
 * Performs several independent appends, and resolves with their outcomes in the same order. If an element of `appends`
 * is an error, that error is returned as its outcome.
 *
 * Appends to the same partition are proposed in order, and small unconditional appends share one Raft proposal. As in
 * `appendRecord`, a record with many headers is encoded up front, so that it uses less memory while queued.
 */
export async function appendRecords(
  topics: Topics,
  appends: Pick<readonly (RecordAppend | ProglogError)[], "length" | "at">,
  origin: AppendOrigin | undefined,
): Promise<AppendOutcome[]> {
  const outcomes = new Array<AppendOutcome>(appends.length);
  const proposed: Promise<void>[] = [];
  const runs = new Map<string, Run>();
  let run: Run | undefined;

  const settle = async (result: Promise<AppendResponse>, position: number): Promise<void> => {
    try {
      outcomes[position] = await result;
    } catch (caught) {
      outcomes[position] = failureOf(caught);
    }
  };
  const proposeAlone = (append: RecordAppend, position: number): void => {
    const { record, batch, to, expectedOffset, stamp } = append;
    const options = { to, expectedOffset, stamp, origin };
    try {
      const result = batch
        ? appendPacked(topics, batch, options)
        : appendRecord(topics, record, options);
      proposed.push(settle(result, position));
    } catch (caught) {
      outcomes[position] = failureOf(caught);
    }
  };
  const proposeRun = async ({ to, records, positions }: Run): Promise<void> => {
    try {
      const runOutcomes = await topics.appendEach(records, { to, origin });
      positions.forEach((position, at) => (outcomes[position] = runOutcomes[at] as AppendOutcome));
    } catch (caught) {
      const error = failureOf(caught);
      for (const position of positions) outcomes[position] = error;
    }
  };
  const proposeRuns = (): void => {
    for (const each of runs.values()) proposed.push(proposeRun(each));
    runs.clear();
    run = undefined;
  };

  for (let position = 0; position < appends.length; position++) {
    const append = appends.at(position) as RecordAppend | ProglogError;
    if (append instanceof ProglogError) {
      outcomes[position] = append;
      continue;
    }
    const { record, to, expectedOffset, stamp } = append;
    const bytes = recordSize(record);
    // A decoded record can be invalid only because of its size or its headers. So a large record, or one with many
    // headers, gets a proposal of its own. In a shared proposal, an invalid record would fail the other appends too.
    const isSmall = bytes <= limits.recordRunBytesMax && !hasManyHeaders(record);
    if (!isSmall || append.batch || expectedOffset !== undefined || stamp !== undefined) {
      proposeRuns();
      proposeAlone(append, position);
      continue;
    }
    if (run?.to.topic !== to.topic || run.to.partition !== to.partition) run = runs.get(keyOf(to));
    const isOver =
      run !== undefined &&
      (run.to.create !== to.create ||
        run.to.partitionCount !== to.partitionCount ||
        run.to.assumesPriorities !== to.assumesPriorities ||
        run.bytes + bytes > limits.recordRunBytesMax);
    if (isOver) proposeRuns();
    if (run === undefined) {
      run = { to, records: [], positions: [], bytes: 0 };
      runs.set(keyOf(to), run);
    }
    run.records.push(record);
    run.positions.push(position);
    run.bytes += bytes;
  }
  proposeRuns();
  return Promise.all(proposed).then(() => outcomes);
}

function keyOf({ topic, partition }: AppendTarget): string {
  return `${partition}/${topic}`;
}
