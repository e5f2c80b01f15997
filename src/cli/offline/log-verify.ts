import type { Log } from "#storage/log";
import { EXIT } from "../exit-codes.ts";
import { counted } from "../output/words.ts";
import type { Context } from "../run.ts";
import { findTopicGaps, findUnreadable, gapInWords, openOffline } from "./data-directory.ts";

/**
 * Reads the whole log, and prints each damaged range with its file, bytes and lost offsets, and the missing offsets of
 * topics. Unreadable batches are listed too. They do not count as damage: the log has what their producer sent.
 */
export async function verify(context: Context, directory: string): Promise<number> {
  const { out, json, signal } = context;
  await using data = await openOffline(context, directory, "read");
  const { log } = data;
  const found = await log.repairs.verify(signal);
  const damage = [...found].flatMap(([file, ranges]) =>
    ranges.map((range) => ({ file, ...range })),
  );
  const topicGaps = await findTopicGaps(log, signal);
  const unreadable = await findUnreadable(log, signal);
  const isWhole =
    damage.length === 0 && topicGaps.every((gap) => gap.isGivenUp ?? gap.isRemovedByLeader);
  const { lowestOffset } = log.records;
  const { syncedOffset: nextOffset, sizeBytes, segmentCount, firstIndex } = log.entries;
  const content = contentOf(log);
  const openTransactions = log.topics.transactions.open.size;
  const { coldSegments, coldBytes } = log.tiering.status;
  if (json) {
    const { tornBytes, stateLost } = log.repairs.recovery;
    const size = { segmentCount, sizeBytes, firstIndex, nextIndex: log.lastIndex + 1 };
    out.json({
      ...size,
      lowestOffset,
      nextOffset,
      tornBytes,
      stateLost,
      damage,
      topicGaps,
      ...(unreadable.length > 0 && { unreadable }),
      ...(openTransactions > 0 && { openTransactions }),
      ...(coldSegments > 0 && { coldSegments, coldBytes }),
      ...content,
    });
  } else {
    for (const { file, position, endPosition, fromOffset, toOffset } of damage) {
      const lost = `offsets ${fromOffset} to ${toOffset - 1} are lost`;
      const none = topicGaps.length === 0 ? "no records are lost" : "see the missing offsets below";
      const what = toOffset > fromOffset ? lost : none;
      out.line(`${file}: bytes ${position} to ${endPosition} are damaged: ${what}`);
    }
    for (const gap of topicGaps) out.line(gapInWords(gap));
    for (const { topic, partition, reason } of unreadable) {
      out.line(`topic ${topic}, partition ${partition}: ${reason}`);
    }
    const extent = `${counted(segmentCount, "segment")}, ${sizeBytes} bytes, ${nextOffset - lowestOffset} offsets`;
    const where = nextOffset > lowestOffset ? ` (${lowestOffset} to ${nextOffset - 1})` : "";
    const { entries, lastIndex, lastTerm, topics, partitions, records } = content;
    const of = topics > 1 ? "; the offsets below refer to the default topic" : "";
    out.line(`entries: ${entries}, last term ${lastTerm}, last index ${lastIndex}`);
    const all = `${counted(partitions, "partition")}, ${counted(records, "record")}`;
    out.line(`topics: ${topics} including default, with ${all}${of}`);
    if (openTransactions > 0) {
      out.line(
        `open transactions: ${openTransactions}; reads stop at the first open transaction in each partition`,
      );
    }
    if (coldSegments > 0) {
      const cold = `${counted(coldSegments, "segment")} (${coldBytes} bytes)`;
      out.line(`not checked: ${cold} stored only in the archive; run proglog archive verify`);
    }
    // Scripts parse the last line to get the result, so this line must stay last and keep its format.
    out.line(`${isWhole ? "whole" : "DAMAGED"}: ${extent}${where}`);
  }
  return isWhole ? EXIT.done : EXIT.failed;
}

/** Summarizes the log's content across all topics, including `default`. */
function contentOf(log: Log) {
  const { firstIndex } = log.entries;
  const { lastIndex, lastTerm, topics } = log;
  let records = log.entries.syncedOffset - log.records.lowestOffset;
  for (const { partitions } of topics.all) {
    for (const each of partitions) {
      const { lowestOffset, ownLowestOffset, nextOffset } = each;
      const copied = log.committedTopics.records.count(each, lowestOffset, ownLowestOffset);
      records += copied + nextOffset - ownLowestOffset;
    }
  }
  return {
    entries: lastIndex + 1 - firstIndex,
    // Operators find the most recent log by comparing the last term, and then the last index.
    lastTerm,
    lastIndex,
    topics: topics.size + 1,
    partitions: topics.partitionCount + 1,
    records,
  };
}
