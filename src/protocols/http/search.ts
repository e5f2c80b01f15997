import {
  asObject,
  fieldOf,
  isList,
  parseJson,
  recordToJson,
  refuseUnknownFields,
} from "#api/codecs";
import type { JsonObject } from "#api/codecs";
import { ALL_PARTITIONS, DEFAULT_TOPIC, invalid, searchQueryOf } from "#base";
import type { FoundRecord, SearchPage, SearchQuery } from "#base";
import { searchRecords } from "#server/service";
import type { GatewayContext } from "./context.ts";
import { JSON_TYPE, readFlag, readQuery } from "./exchange.ts";
import type { HttpExchange } from "./exchange.ts";
import * as apiLimits from "../../api/codecs/limits.ts";
import * as baseLimits from "../../base/limits.ts";
import { readPosition } from "./position.ts";
import { namesAllPartitions, readTopic, tellOfOtherPartitions } from "./topics.ts";

const PARAMETERS = ["topic", "partition", "topic_epoch", "linearizable", "decode"];
const FIELDS: ReadonlySet<string> = new Set([
  "text",
  "ignore_case",
  "fields",
  "from",
  "to",
  "newest_first",
  "limit",
  "record_bytes_max",
]);

/**
 * `POST /v1/search?topic=&partition=`: one page of a search. It changes nothing, but two lists of 1,024
 * offsets do not fit into a URL, and the text should not appear in the logs of proxies.
 */
export async function search(context: GatewayContext, exchange: HttpExchange): Promise<void> {
  const query = readQuery(exchange.search, PARAMETERS);
  const { log, partition = 0, topicEpoch, linearizable } = readTopic(query);
  const asked = readSearch(await exchange.readBody("BATCH_TOO_LARGE"));
  const request = {
    log,
    partition: namesAllPartitions(query) ? ALL_PARTITIONS : partition,
    topicEpoch,
    linearizable,
    decode: readFlag(query, "decode"),
    ...asked,
  } as const;
  const { signal, open } = exchange;
  const caller = { subject: exchange.subject, signal, holding: open, access: exchange.access };
  await open.answers.run(
    () => signal,
    async () => {
      const page = await searchRecords(context.tails, request, caller);
      exchange.throwIfRevoked();
      tellOfOtherPartitions(context, query, exchange);
      exchange.answer(200, JSON_TYPE, pageToJson(page, log || DEFAULT_TOPIC));
    },
  );
}

function readSearch(bytes: Buffer): SearchQuery {
  if (bytes.length > baseLimits.searchRequestBytesMax) {
    throw invalid(`a search request has at most ${baseLimits.searchRequestBytesMax} bytes`);
  }
  const body = asObject(
    bytes.length === 0 ? {} : parseJson(bytes, apiLimits.jsonDepthMax),
    "the body",
  );
  refuseUnknownFields(body, FIELDS, "the body");
  // `searchQueryOf` checks the types.
  return searchQueryOf({
    text: fieldOf(body, "text"),
    ignoreCase: fieldOf(body, "ignore_case"),
    fields: fieldOf(body, "fields"),
    from: readBound(body, "from"),
    to: readBound(body, "to"),
    newestFirst: fieldOf(body, "newest_first"),
    limit: fieldOf(body, "limit"),
    recordBytesMax: fieldOf(body, "record_bytes_max"),
  } as Partial<SearchQuery>);
}

function readBound(body: JsonObject, name: string): unknown {
  const value = fieldOf(body, name);
  return value === undefined || isList(value) ? value : readPosition(value, name);
}

function pageToJson(page: SearchPage, topic: string): string {
  const { from, to, end, searched, remaining, deleted } = page;
  const records = page.records.map((record) => foundToJson(record, topic));
  const rest = JSON.stringify({
    from,
    to,
    end,
    searched,
    remaining,
    deleted,
    held_back: page.heldBack?.length ? page.heldBack : undefined,
    stopped_by: page.stoppedBy,
    topic_epoch: page.topicEpoch,
  });
  return `{"records":[${records.join()}],${rest.slice(1)}\n`;
}

/** The record is nested, so that it can be appended as it is. */
function foundToJson(found: FoundRecord, topic: string): string {
  const record = recordToJson(found, { topic, partition: found.partition });
  const marks = (found.isCut ? ',"cut":true' : "") + (found.isErased ? ',"erased":true' : "");
  return `{"record":${record},"size_bytes":${found.sizeBytes}${marks}}`;
}
