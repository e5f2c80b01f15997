import { ALL_PARTITIONS, DEFAULT_TOPIC, ProglogError } from "#base";
import type { ConsumerOrder, ConsumerStart, Position, WholeTopic } from "#clients/node";
import { type ClientOptions, connectTo, type PartitionsChoice } from "./client-options.ts";
import { warnOfSimilarGroup } from "./job-group.ts";
import { notice } from "./output/notice.ts";
import { printerOf, type RecordFormat } from "./output/record-printer.ts";
import type { Context } from "./run.ts";

export interface GroupChoice extends ClientOptions, PartitionsChoice {
  readonly order?: ConsumerOrder;
  readonly ratePerSecond?: number;
  readonly groupConcurrency?: number;
  readonly from: Position;
  readonly follow?: boolean;
  readonly limit?: number;
  readonly keySeparator?: string;
}

/**
 * Implements `consume --group`. Each record is acknowledged to the consumer group only after its output line has been
 * flushed to the operating system.
 */
export async function consumeGroup(
  context: Context,
  group: string,
  options: GroupChoice,
  format: RecordFormat,
): Promise<void> {
  const { signal, out } = context;
  const { topic = DEFAULT_TOPIC, order, follow = false, limit = Infinity } = options;
  const print = printerOf(out, format, options.keySeparator, topic);
  context.endWithReader();
  await using client = connectTo(context, options);
  const log = client.topic(topic, { partition: ALL_PARTITIONS });
  const from = await startOf(log, options, signal);
  // The consumer reports its own errors, and survives those that are temporary.
  await warnOfSimilarGroup(context, client, topic, group).catch(() => undefined);
  let failure: ProglogError | undefined;
  const consumer = log.consumer(group, {
    from,
    order,
    ratePerSecond: options.ratePerSecond,
    groupConcurrency: options.groupConcurrency,
    follow,
    closeSignal: signal,
    onIncomplete: ({ message }) => notice(context, message),
    onError: (caught, record) => {
      const error = ProglogError.from(caught);
      // Without --follow, fail instead of retrying if the servers are unreachable. Otherwise a calling script would
      // hang.
      if (!follow && record === undefined && error.retryable) {
        failure ??= error.cause instanceof ProglogError ? error.cause : error;
        void consumer.close({ timeoutMs: 0 });
      } else {
        notice(context, error.message);
      }
    },
  });
  if (limit === 0) return;
  let printed = 0;
  for await (const record of consumer) {
    print(record, record.partition);
    await out.flush();
    if (out.isClosed) record.postpone(0);
    if (out.isClosed || ++printed === limit) await consumer.close();
  }
  if (failure !== undefined) throw failure;
  if (!follow) signal.throwIfAborted();
}

/**
 * Returns the consumer's start position. It always contacts the server, so that a wrong address fails the command here.
 * The consumer itself would keep retrying.
 */
export async function startOf(
  log: WholeTopic,
  { from, follow }: Pick<GroupChoice, "from" | "follow">,
  signal: AbortSignal,
): Promise<ConsumerStart> {
  try {
    const partitions = await log.offsets({ consistency: "stale", signal });
    return typeof from === "number" ? partitions.map(() => from) : from;
  } catch (error) {
    const canWait = signal.aborted || ProglogError.from(error).code === "UNKNOWN_LOG";
    if (follow === true && canWait && typeof from !== "number") return from;
    throw error;
  }
}
