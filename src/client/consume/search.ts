import { decodeSearchResponse, encodeSearchRequest } from "../../api/index.ts";
import { DEFAULT_TOPIC, readable, reading, searchPages, withFields } from "../../base/index.ts";
import type { FoundFacts, SearchOptions, SearchPage, SearchRequest } from "../../base/index.ts";
import { unlessAborted } from "../abort.ts";
import type { Calls } from "../calls.ts";
import * as limits from "../limits.ts";
import { retrying } from "../retry.ts";
import type { ReadRecord } from "./read-record.ts";

/** A record that a search has found. */
export interface FoundRecord extends ReadRecord, FoundFacts {}

export type SearchPages = AsyncGenerator<SearchPage<FoundRecord>, void, undefined>;

export function search(
  calls: Calls,
  target: Pick<SearchRequest, "log" | "partition">,
  options: SearchOptions,
): SearchPages {
  const { signal, follow = false } = options;
  const topic = target.log || DEFAULT_TOPIC;
  const call = (request: Buffer): Promise<SearchPage> => {
    if (!follow) return calls.read("Search", request, decodeSearchResponse, { signal });
    // Like a stream that follows the log, it outlasts the restart of a server.
    const { followRetry: policy, budget, connection } = calls;
    const timeoutMs = limits.attemptTimeoutMs;
    return retrying(
      { policy, budget, deadlineMs: Infinity, signal, isRepeatable: (error) => error.retryable },
      () => connection.unary("Search", request, decodeSearchResponse, { signal, timeoutMs }),
    );
  };
  const ask = async (request: SearchRequest): Promise<SearchPage<FoundRecord>> => {
    const page = await reading(() => call(encodeSearchRequest(request)));
    const records = page.records.map((record) => readable({ topic, ...record }));
    return withFields(page, { records });
  };
  return searchPages({ ask, pause: (ms) => pause(ms, signal) }, target, options);
}

async function pause(ms: number, signal: AbortSignal | undefined): Promise<void> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  try {
    await unlessAborted(new Promise((resolve) => (timer = setTimeout(resolve, ms))), signal);
  } finally {
    clearTimeout(timer);
  }
}
