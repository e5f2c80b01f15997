import {
  checkTopicName,
  closable,
  type ClosableStream,
  endByError,
  limits,
  offsetOutOfRange,
  ProglogError,
  readError,
  reading,
  unknownOptions,
} from "../base/index.ts";
import type { ServerInfo, TopicInfo } from "../base/index.ts";
import { readEvents } from "./event-stream.ts";
import { errorOfBody, errorOfFetch, errorOfResponse } from "./http-error.ts";
import {
  asObject,
  type HttpRecordInput,
  parseJson,
  type ReadRecord,
  recordFromJson,
  recordToJson,
  unreadable,
} from "./record-json.ts";
import { Retries } from "./retries.ts";

export interface BrowserOptions {
  /** Replaces the global `fetch`, for example in tests, or to add headers for a proxy. */
  readonly fetch?: typeof globalThis.fetch | undefined;
  /** The maximum number of attempts of a call, or of a stream without progress. */
  readonly attemptsMax?: number | undefined;
  /**
   * `include` sends cookies and client certificates to another origin. Default: that of `fetch`.
   */
  readonly credentials?: "omit" | "same-origin" | "include" | undefined;
}

export interface SignalOptions {
  readonly signal?: AbortSignal | undefined;
}

/**
 * An offset, the first record (`start`), the next new record (`end`), or the first record appended
 * at or after a time.
 */
export type Position = number | "start" | "end" | Date;

export interface ReadOptions extends SignalOptions {
  /**
   * Wait until the server has the record at this offset. Default: the last record appended through
   * this `HttpLog`. Set it to read a record of which the page learned in another way.
   */
  readonly minOffset?: number | undefined;
}

export interface RecordsOptions extends ReadOptions {
  /** Default: `start`. */
  readonly from?: Position | undefined;
  /**
   * Continue with new records. Default: end at the record that is the last one at the time of the
   * call.
   */
  readonly follow?: boolean | undefined;
  /** End after this number of records. */
  readonly limit?: number | undefined;
  /**
   * Ends the stream like `close()`: a loop ends without an exception. If `signal` is aborted
   * instead, the loop throws.
   */
  readonly closeSignal?: AbortSignal | undefined;
}

export interface TopicOptions {
  /** Default: 0. */
  readonly partition?: number | undefined;
  /** Appends create the topic if it does not exist, with one partition. */
  readonly create?: boolean | undefined;
}

export interface ProduceAnswer {
  readonly offset: number;
}

interface OffsetsOptions extends SignalOptions {
  readonly timestampMs?: number | undefined;
}

export interface Offsets {
  /** The lowest offset that can be read. */
  readonly lowest: number;
  /** One past the highest committed offset. */
  readonly next: number;
  /** The first offset appended at or after the requested time, if there is one. */
  readonly atTimestamp: number | undefined;
}

export type ServerListing = Omit<ServerInfo, "fsyncRelaxed">;

export interface ServerListings {
  readonly clusterId: string;
  readonly term: number;
  readonly servers: readonly ServerListing[];
}

/** The first offset to read, and the end of the log. */
interface Range {
  readonly start: number;
  readonly logEnd: number;
  readonly topicEpoch: number;
}

/** The log changes all the time, so responses must not be cached. */
const NOT_CACHED = { cache: "no-store" };

const DEFAULT_URL = "http://127.0.0.1:8080";
const OPTIONS: Readonly<Record<keyof BrowserOptions, true>> = {
  fetch: true,
  attemptsMax: true,
  credentials: true,
};

/** Connects to the log of the server at `http://127.0.0.1:8080`. */
export function connect(options?: BrowserOptions): HttpLog;
/**
 * Connects to the log of the server with the HTTP API at `url`, such as `https://log.example:8080`.
 * In a web page, a path of the page's own origin works too. The connection is opened at the first
 * call. Throws `INVALID_ARGUMENT` for an invalid URL.
 */
export function connect(url: string, options?: BrowserOptions): HttpLog;
export function connect(...given: [(BrowserOptions | string)?, BrowserOptions?]): HttpLog {
  const [first, options = {}] = given;
  // An explicit undefined is rejected: if a setting is missing, the page must not connect to the
  // default log.
  if (given.length > 0 && (typeof first !== "object" || (first as object | null) === null)) {
    const problem = unknownOptions("connect()", options, OPTIONS);
    // Not an error: version 0.1.0 ignored unknown options, and pages that have some must keep
    // working.
    // eslint-disable-next-line no-console -- a page has no other place for a warning
    if (problem !== undefined) console.warn(`proglog: ${problem}. The option is ignored.`);
    return new HttpLog(first as string, options);
  }
  const own = (first ?? {}) as BrowserOptions;
  const problem = unknownOptions("connect()", own, OPTIONS);
  if (problem !== undefined) throw new ProglogError("INVALID_ARGUMENT", problem);
  return new HttpLog(DEFAULT_URL, own);
}

interface OwnEnd {
  /** One past the highest acknowledged offset. */
  readonly next: number;
  /**
   * A topic that was created again has a higher epoch, and its offsets begin at 0. 0: `default`, or a
   * server that does not tell it.
   */
  readonly topicEpoch: number;
}

/** What all topics of a page's log share. */
interface Shared {
  readonly url: string;
  readonly options: BrowserOptions;
  /**
   * How far the page has written to each partition. The server of a later request may be behind.
   */
  readonly ownEnds: Map<string, OwnEnd>;
}

/**
 * The log of one server, over HTTP. Every failure is a `ProglogError` with a `code` and
 * `retryable`.
 */
export class HttpLog {
  readonly #base: string;
  readonly #fetch: typeof globalThis.fetch;
  readonly #attemptsMax: number;
  readonly #credentials: BrowserOptions["credentials"];
  readonly #shared: Shared;
  /** The query parameters that select the topic; empty: `default`. */
  readonly #topic: string;
  readonly #create: boolean;

  /** @private Use `connect`. */
  constructor(
    url: string,
    options: BrowserOptions,
    shared: Shared = { url, options, ownEnds: new Map() },
    topic: string = "",
    create: boolean = false,
  ) {
    this.#shared = shared;
    this.#topic = topic;
    this.#create = create;
    this.#base = checkedUrl(url);
    this.#fetch = options.fetch ?? ((input, init) => globalThis.fetch(input, init));
    this.#attemptsMax = options.attemptsMax ?? limits.retryAttemptsMax;
    this.#credentials = options.credentials;
  }

  /** A topic, with the same methods. Throws `INVALID_ARGUMENT` for an invalid name. */
  topic(name: string, { partition = 0, create = false }: TopicOptions = {}): HttpLog {
    checkTopicName(name);
    const { url, options } = this.#shared;
    return new HttpLog(url, options, this.#shared, `&topic=${name}&partition=${partition}`, create);
  }

  /** All topics that the page may use, except `default`, in the order of their names. */
  async *topics({
    prefix = "",
    signal,
  }: SignalOptions & { readonly prefix?: string | undefined } = {}): AsyncGenerator<
    TopicInfo,
    void,
    undefined
  > {
    for (let after = ""; ;) {
      const path = `/v1/topics?prefix=${encodeURIComponent(prefix)}&after=${encodeURIComponent(after)}`;
      const { topics, more } = await this.#get(path, signal, bodyOf);
      if (!Array.isArray(topics)) throw unreadable();
      const page = topics.map((topic: unknown) => topicOf(asObject(topic)));
      yield* page;
      const last = page.at(-1);
      if (more !== true || last === undefined) return;
      after = last.name;
    }
  }

  /**
   * Appends one record; resolves when it is durable. If the call fails and `error.notAppended` is
   * false, the record may have been appended.
   */
  async produce(
    record: HttpRecordInput,
    options: SignalOptions & { readonly expectedOffset?: number | undefined } = {},
  ): Promise<ProduceAnswer> {
    const { expectedOffset, signal } = options;
    const condition = expectedOffset === undefined ? {} : { expected_offset: expectedOffset };
    const body = JSON.stringify({ ...recordToJson(record), ...condition });
    const [offset] = await this.#append(body, signal);
    return { offset: offset as number };
  }

  /** Appends records as one batch: all of them or none. Returns their consecutive offsets. */
  produceAll(
    records: readonly HttpRecordInput[],
    { signal }: SignalOptions = {},
  ): Promise<readonly number[]> {
    return this.#append(JSON.stringify({ records: records.map(recordToJson) }), signal);
  }

  /** Reads the record at one offset. Rejects with `OFFSET_OUT_OF_RANGE` if there is none. */
  read(offset: number, options: ReadOptions = {}): Promise<ReadRecord> {
    const path = `/v1/records?offset=${offset}&limit=1${this.#topic}${this.#freshness(options)}`;
    return this.#get(path, options.signal, async (response) => {
      const text = await response.text();
      if (text !== "") return recordOf(parseJson(text));
      throw offsetOutOfRange(offset);
    });
  }

  /**
   * Records in the order of the log, each once, up to the current end of the log; with
   * `follow: true` also new ones. To end a loop, use `break`, `close()` of the stream, or
   * `closeSignal`.
   */
  records(options: RecordsOptions = {}): ClosableStream<ReadRecord> {
    const stop = new AbortController();
    return closable(this.#records(options, stop), () => stop.abort());
  }

  /** Ends at the end of the range, on `stop`, or on one of the caller's signals. */
  async *#records(
    options: RecordsOptions,
    stop: AbortController,
  ): AsyncGenerator<ReadRecord, void, undefined> {
    const { signal, closeSignal } = options;
    const aborted = (): void => stop.abort(signal?.reason);
    const closed = (): void => stop.abort();
    if (signal?.aborted === true) aborted();
    if (closeSignal?.aborted === true) closed();
    signal?.addEventListener("abort", aborted);
    closeSignal?.addEventListener("abort", closed);
    try {
      yield* this.#read({ ...options, signal: stop.signal });
    } catch (error) {
      const isClosed = stop.signal.aborted && signal?.aborted !== true;
      if (!isClosed) throw readError(error);
    } finally {
      signal?.removeEventListener("abort", aborted);
      closeSignal?.removeEventListener("abort", closed);
    }
  }

  async *#read(options: RecordsOptions): AsyncGenerator<ReadRecord, void, undefined> {
    const { follow = false, signal, limit = Infinity } = options;
    const range = await this.#resolve(options);
    const logEnd = follow ? Infinity : range.logEnd;
    let left = limit;
    const retries = new Retries(follow ? limits.followRetryAttemptsMax : this.#attemptsMax);
    let next = range.start;
    while (next < logEnd && left > 0) {
      const beganMs = performance.now();
      try {
        for await (const record of this.#events(
          next,
          Math.min(left, logEnd - next),
          range.topicEpoch,
          options,
        )) {
          // A topic can have offsets without a record.
          if (record.offset < next || (this.#topic === "" && record.offset !== next)) {
            const message = `the server sent offset ${record.offset} instead of ${next}`;
            throw new ProglogError("INTERNAL", message);
          }
          if (record.offset >= logEnd) return;
          next = record.offset + 1;
          left -= 1;
          retries.reset();
          yield record;
        }
        if (next >= logEnd || left <= 0) return;
        throw new ProglogError("UNAVAILABLE", "the server ended the stream");
      } catch (caught) {
        // Without this, occasional restarts over days would use up the attempts. A long-lived
        // stream counts as progress.
        if (follow && performance.now() - beganMs > limits.sseHeartbeatMs) retries.reset();
        await retries.failed(errorOfFetch(caught, this.#base, signal), signal);
      }
    }
  }

  offsets(options: OffsetsOptions = {}): Promise<Offsets> {
    return this.#offsets(options).then(({ lowest, next, atTimestamp }) => ({
      lowest,
      next,
      atTimestamp,
    }));
  }

  #offsets({ timestampMs, signal }: OffsetsOptions): Promise<Offsets & Pick<OwnEnd, "topicEpoch">> {
    const time = timestampMs === undefined ? "" : `&timestamp_ms=${timestampMs}`;
    const path = withQuery("/v1/offsets", `${this.#topic}${time}${this.#epochMin}`);
    return this.#get(path, signal, async (response) => {
      const json = await bodyOf(response);
      const at = json["at_timestamp"];
      return {
        lowest: Number(json["lowest"]),
        next: Number(json["next"]),
        atTimestamp: typeof at === "number" ? at : undefined,
        topicEpoch: Number(json["topic_epoch"] ?? 0),
      };
    });
  }

  /** Lists the servers of the cluster, and which of them is the leader. */
  servers({ signal }: SignalOptions = {}): Promise<ServerListings> {
    return this.#get("/v1/servers", signal, async (response) => {
      const { servers, cluster_id: clusterId, term } = await bodyOf(response);
      if (!Array.isArray(servers))
        throw new ProglogError("INTERNAL", "the server's response has no list of servers");
      return {
        clusterId: String(clusterId),
        term: Number(term),
        servers: servers.map((server: unknown) => listingOf(asObject(server))),
      };
    });
  }

  async *#events(
    from: number,
    recordsMax: number,
    topicEpoch: number,
    options: ReadOptions,
  ): AsyncGenerator<ReadRecord, void, undefined> {
    const limit = Number.isFinite(recordsMax) ? `&limit=${recordsMax}` : "";
    // After a deletion, another topic may have the name. Its offsets mean other records.
    const topic = `${this.#topic}${topicEpoch === 0 ? "" : `&topic_epoch=${topicEpoch}`}`;
    const headers = { accept: "text/event-stream" };
    const response = await this.#request(
      `/v1/records?offset=${from}&follow=true${limit}${topic}${this.#freshness(options)}`,
      { headers },
      options.signal,
    );
    if (response.body === null) return;
    for await (const { event, data } of readEvents(response.body)) {
      const json = parseJson(data);
      if (event === "failure") throw errorOfBody(json);
      yield recordFromJson(json);
    }
  }

  /** Converts a position to offsets. Calls the server only if necessary. */
  async #resolve(options: RecordsOptions): Promise<Range> {
    const { from = "start", follow = false, minOffset = -1, signal } = options;
    const isNamed = this.#topic !== "";
    if (typeof from === "number" && follow && !isNamed)
      return { start: from, logEnd: Infinity, topicEpoch: 0 };
    const timestampMs = from instanceof Date ? from.getTime() : undefined;
    const offsets = await this.#offsets({ timestampMs, signal });
    const { lowest, next, atTimestamp, topicEpoch } = offsets;
    if (typeof from === "number" && follow) return { start: from, logEnd: Infinity, topicEpoch };
    const own = this.#ownEnd;
    const ownNext = own?.topicEpoch === topicEpoch ? own.next : 0;
    let logEnd = Math.max(next, ownNext, minOffset + 1);
    if (from === "start") return { start: lowest, logEnd, topicEpoch };
    if (from === "end") return { start: logEnd, logEnd, topicEpoch };
    // If the server has no record since then, the first record that it lacks may be the one.
    if (from instanceof Date) return { start: atTimestamp ?? next, logEnd, topicEpoch };
    if (from > logEnd)
      logEnd = Math.max(logEnd, await endByError((offset) => this.read(offset, { signal })));
    if (from > logEnd)
      throw offsetOutOfRange(from, { lowestOffset: lowest, highWatermark: logEnd });
    return { start: from, logEnd, topicEpoch };
  }

  get #ownEnd(): OwnEnd | undefined {
    return this.#shared.ownEnds.get(this.#topic);
  }

  /** The query parameter that excludes topics from before the page's own appends. */
  get #epochMin(): string {
    const { topicEpoch = 0 } = this.#ownEnd ?? {};
    return topicEpoch === 0 ? "" : `&topic_epoch_min=${topicEpoch}`;
  }

  /** The query parameters that name what the server must have. */
  #freshness({ minOffset }: ReadOptions): string {
    if (minOffset !== undefined) return minOffset < 0 ? "" : `&min_offset=${minOffset}`;
    const own = this.#ownEnd;
    return own === undefined ? "" : `&min_offset=${own.next - 1}${this.#epochMin}`;
  }

  #acknowledged(end: OwnEnd): void {
    const known = this.#ownEnd;
    const isLater =
      known === undefined ||
      end.topicEpoch > known.topicEpoch ||
      (end.topicEpoch === known.topicEpoch && end.next > known.next);
    if (isLater) this.#shared.ownEnds.set(this.#topic, end);
  }

  async #append(body: string, signal: AbortSignal | undefined): Promise<readonly number[]> {
    const init = { method: "POST", body, headers: { "content-type": "application/json" } };
    const retries = new Retries(this.#attemptsMax);
    for (;;) {
      try {
        const create = this.#create ? "&create=true" : "";
        const path = withQuery("/v1/records", this.#topic + create);
        const response = await this.#request(path, init, signal);
        const { offsets, topic_epoch: topicEpoch = 0 } = await bodyOf(response);
        if (!Array.isArray(offsets)) throw unreadable();
        this.#acknowledged({ next: Number(offsets.at(-1)) + 1, topicEpoch: Number(topicEpoch) });
        return offsets as readonly number[];
      } catch (caught) {
        const error = errorOfFetch(caught, this.#base, signal);
        if (!error.notAppended) throw error;
        await retries.failed(error, signal);
      }
    }
  }

  #get<T>(
    path: string,
    signal: AbortSignal | undefined,
    read: (response: Response) => Promise<T>,
  ): Promise<T> {
    const retries = new Retries(this.#attemptsMax);
    return reading(async () => {
      for (;;) {
        try {
          return await read(await this.#request(path, {}, signal));
        } catch (caught) {
          await retries.failed(errorOfFetch(caught, this.#base, signal), signal);
        }
      }
    });
  }

  async #request(
    path: string,
    init: RequestInit,
    signal: AbortSignal | undefined,
  ): Promise<Response> {
    const response = await this.#fetch(`${this.#base}${path}`, {
      ...init,
      ...NOT_CACHED,
      ...(this.#credentials === undefined ? {} : { credentials: this.#credentials }),
      ...(signal === undefined ? {} : { signal }),
    });
    if (!response.ok) throw await errorOfResponse(response);
    return response;
  }
}

/** `parameters` begin with "&", or are empty. */
function withQuery(path: string, parameters: string): string {
  return parameters === "" ? path : `${path}?${parameters.slice(1)}`;
}

/** Validates the URL, and removes slashes at its end. */
function checkedUrl(url: string): string {
  const { location } = globalThis as { readonly location?: { readonly href: string } };
  try {
    const { protocol } = new URL(url, location?.href);
    if (/^https?:$/.test(protocol)) return url.replace(/\/+$/, "");
  } catch {
    // The string is not a URL.
  }
  const message = `"${url}" is not an http: or https: URL: pass the address of the server's HTTP port, such as http://127.0.0.1:8080`;
  throw new ProglogError("INVALID_ARGUMENT", message);
}

async function bodyOf(response: Response): Promise<Readonly<Record<string, unknown>>> {
  return asObject(parseJson(await response.text()));
}

/**
 * Converts the first line of an answer: a record, or an error that occurred after the headers were
 * sent.
 */
function recordOf(json: unknown): ReadRecord {
  if ("error" in asObject(json)) throw errorOfBody(json);
  return recordFromJson(json);
}

function wholeOrNone(json: unknown): number | undefined {
  return typeof json === "number" ? json : undefined;
}

function topicOf(topic: Readonly<Record<string, unknown>>): TopicInfo {
  const { name, id, settings, partitions } = topic;
  if (!Array.isArray(partitions)) throw unreadable();
  return {
    name: String(name),
    id: String(id),
    settings: asObject(settings) as TopicInfo["settings"],
    partitions: partitions.map((each: unknown) => {
      const { lowest, next, size_bytes: sizeBytes } = asObject(each);
      return { lowest: Number(lowest), next: Number(next), sizeBytes: Number(sizeBytes) };
    }),
  };
}

function listingOf(server: Readonly<Record<string, unknown>>): ServerListing {
  return {
    id: String(server["id"]),
    rpcAddress: String(server["rpc_addr"]),
    httpAddress: String(server["http_addr"]),
    isLeader: server["is_leader"] === true,
    role: server["role"] === "learner" ? "learner" : "voter",
    highWatermark: wholeOrNone(server["high_watermark"]),
  };
}
