import {
  asObject,
  fieldOf,
  isList,
  parseJson,
  recordToJson,
  rejectUnknownFields,
} from "#api/codecs";
import {
  ALL_PARTITIONS,
  DEFAULT_TOPIC,
  invalid,
  searchQueryOf,
  severalPartitions,
  withFields,
} from "#base";
import type { SearchPage, SearchQuery } from "#base";
import { jsonFieldsOf, toJson } from "#api/methods";
import { searchRecords } from "#server/service";
import { jsonNamesOf } from "./body-reader.ts";
import type { GatewayContext } from "./context.ts";
import { JSON_TYPE, readFlag, readQuery } from "./exchange.ts";
import type { HttpExchange } from "./exchange.ts";
import * as apiLimits from "../../api/codecs/limits.ts";
import * as baseLimits from "../../base/limits.ts";
import { readPosition } from "./position.ts";
import { lookupOf, namesNoPartition, SELECT_PARTITION } from "./topics.ts";

const PARAMETERS = ["topic", "partition", "topic_epoch", "linearizable", "decode"];

/**
 * `POST /v1/search?topic=&partition=`: returns one page of search results. The route is read-only, but uses POST for
 * two reasons. A query can contain two lists of 1,024 offsets, which do not fit into a URL. A URL would also expose the
 * search text in proxy logs.
 */
export async function search(context: GatewayContext, exchange: HttpExchange): Promise<void> {
  const query = readQuery(exchange.search, PARAMETERS);
  const { log, partition, topicEpoch, linearizable } = lookupOf(query);
  const asked = readSearch(await exchange.readBody("BATCH_TOO_LARGE"));
  const request = {
    log,
    partition: partition ?? ALL_PARTITIONS,
    topicEpoch,
    linearizable,
    decode: readFlag(query, "decode"),
    ...asked,
  } as const;
  await exchange.admitRead();
  const { signal, open } = exchange;
  const caller = { sender: exchange.sender, signal, holding: open, access: exchange.access };
  await open.responseSlots.run(
    () => signal,
    async () => {
      const page = await searchRecords(context.tails, request, caller);
      exchange.throwIfRevoked();
      const hasOffset = typeof asked.from === "number" || typeof asked.to === "number";
      if (hasOffset && namesNoPartition(query) && page.from.length > 1) {
        throw severalPartitions(log, page.from.length, SELECT_PARTITION);
      }
      const json = pageToJson(page, log || DEFAULT_TOPIC);
      exchange.consumed(log, Buffer.byteLength(json));
      exchange.respond(200, JSON_TYPE, json);
    },
  );
}

function readSearch(bytes: Buffer): SearchQuery {
  if (bytes.length > baseLimits.searchRequestBytesMax) {
    throw invalid(`a search request must not exceed ${baseLimits.searchRequestBytesMax} bytes`);
  }
  const body = asObject(
    bytes.length === 0 ? {} : parseJson(bytes, apiLimits.jsonDepthMax),
    "the body",
  );
  const fields = jsonFieldsOf("SearchRequest");
  rejectUnknownFields(body, jsonNamesOf(fields), "the body");
  const entries = fields.map(({ name, json, message }): [string, unknown] => {
    const value = fieldOf(body, json);
    const isPosition = message === "Bound" && value !== undefined && !isList(value);
    return [name, isPosition ? readPosition(value, json) : value];
  });
  // `searchQueryOf` checks the types, with the same errors for all protocols and clients.
  return searchQueryOf(Object.fromEntries(entries));
}

function pageToJson(page: SearchPage, topic: string): string {
  const json = toJson("SearchResponse", page, {
    // Put the record in its own `record` field, so that a client can pass that object to an append unchanged.
    "SearchResponse.records": (found) =>
      toJson("FoundRecord", withFields(found, { record: found }), {
        "FoundRecord.record": () => recordToJson(found, { topic, partition: found.partition }),
      }),
  });
  return `${json}\n`;
}
