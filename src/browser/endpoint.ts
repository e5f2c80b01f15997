import { limits, ProglogError, reading, type TopicPartition, Warnings } from "../base/index.ts";
import { readEvents } from "./event-stream.ts";
import { errorOfBody, errorOfFetch, errorOfResponse } from "./http-error.ts";
import { asObject, type Json, parseJson } from "./record-json.ts";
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

export interface OwnEnd {
  /** One past the highest acknowledged offset. */
  readonly next: number;
  /**
   * A topic that was created again has a higher epoch, and its offsets begin at 0. 0: `default`, or a
   * server that does not tell it.
   */
  readonly topicEpoch: number;
}

/** The log changes all the time, so responses must not be cached. */
const NOT_CACHED = { cache: "no-store" } as const;
/** The server has used partition 0 of so many, because the request has named none. */
const PARTITIONS_HEADER = "proglog-partitions";

export function warn(text: string): void {
  // eslint-disable-next-line no-console -- a page has no other place for a warning
  console.warn(`proglog: ${text}`);
}

/** The requests to one server, and what all topics of a `connect()` share. */
export class Endpoint {
  readonly attemptsMax: number;
  readonly warnings: Warnings = new Warnings(warn);
  readonly #base: string;
  readonly #fetch: typeof globalThis.fetch;
  readonly #credentials: BrowserOptions["credentials"];
  /** How far the page has written, by topic and partition. The server of a later request may be behind. */
  readonly #ownEnds = new Map<string, Map<number, OwnEnd>>();

  constructor(url: string, options: BrowserOptions) {
    this.#base = checkedUrl(url);
    this.#fetch = options.fetch ?? ((input, init) => globalThis.fetch(input, init));
    this.attemptsMax = options.attemptsMax ?? limits.retryAttemptsMax;
    this.#credentials = options.credentials;
  }

  hasAppendedTo(topic: string): boolean {
    return this.#ownEnds.has(topic);
  }

  ownEnd({ topic, partition }: TopicPartition): OwnEnd | undefined {
    return this.#ownEnds.get(topic)?.get(partition);
  }

  acknowledged(of: TopicPartition, end: OwnEnd): void {
    const known = this.ownEnd(of);
    const isLater =
      known === undefined ||
      end.topicEpoch > known.topicEpoch ||
      (end.topicEpoch === known.topicEpoch && end.next > known.next);
    if (!isLater) return;
    const ends = this.#ownEnds.get(of.topic) ?? new Map<number, OwnEnd>();
    this.#ownEnds.set(of.topic, ends.set(of.partition, end));
  }

  /** Retries only if the request has certainly changed nothing. */
  async post(path: string, body: string, signal: AbortSignal | undefined): Promise<Json> {
    const retries = new Retries(this.attemptsMax);
    for (;;) {
      try {
        return await this.postOnce(path, body, signal);
      } catch (caught) {
        const error = caught as ProglogError;
        if (!error.notAppended) throw error;
        await retries.failed(error, signal);
      }
    }
  }

  async postOnce(path: string, body: string, signal: AbortSignal | undefined): Promise<Json> {
    const init = { method: "POST", body, headers: { "content-type": "application/json" } };
    try {
      return await bodyOf(await this.#request(path, init, signal));
    } catch (caught) {
      throw this.errorOf(caught, signal);
    }
  }

  get<T>(
    path: string,
    signal: AbortSignal | undefined,
    read: (response: Response) => Promise<T>,
  ): Promise<T> {
    const retries = new Retries(this.attemptsMax);
    return reading(async () => {
      for (;;) {
        try {
          return await read(await this.#request(path, {}, signal));
        } catch (caught) {
          await retries.failed(this.errorOf(caught, signal), signal);
        }
      }
    });
  }

  /** The data of the events of one response, without retries. `onId` is that of `readEvents`. */
  async *events(
    path: string,
    signal: AbortSignal | undefined,
    onId?: (id: string) => boolean,
  ): AsyncGenerator<unknown, void, undefined> {
    const headers = { accept: "text/event-stream" };
    const { body } = await this.#request(path, { headers }, signal);
    if (body === null) return;
    for await (const { event, data } of readEvents(body, onId)) {
      const json = parseJson(data);
      if (event === "failure") throw errorOfBody(json);
      yield json;
    }
  }

  /**
   * Whether a following stream that has ended had nothing to send. Proxies end such streams, and that
   * must not use up the attempts of a reader. `path` is the request that resumes the stream.
   */
  async wasQuiet(
    path: string,
    beganMs: number,
    { code }: ProglogError,
    signal: AbortSignal | undefined,
  ): Promise<boolean> {
    if (code !== "UNAVAILABLE" && code !== "DEADLINE_EXCEEDED") return false;
    // Otherwise occasional restarts over days would use up the attempts.
    if (performance.now() - beganMs > limits.sseHeartbeatMs) return true;
    // A server ends a stream after a temporary error just as a proxy does. A read that does not follow
    // tells them apart: it is empty only if the server is up to date and has no further record.
    const query = queryOf(path);
    query.set("follow", "false");
    query.set("limit", "1");
    try {
      const response = await this.#request(`/v1/records?${query.toString()}`, {}, signal);
      return (await response.text()) === "";
    } catch (caught) {
      // The reader waits for an offset beyond the end.
      return this.errorOf(caught, signal).code === "OFFSET_OUT_OF_RANGE";
    }
  }

  errorOf(caught: unknown, signal: AbortSignal | undefined): ProglogError {
    return errorOfFetch(caught, this.#base, signal);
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
    const count = response.headers.get(PARTITIONS_HEADER);
    if (count !== null) {
      const topic = queryOf(path).get("topic") ?? "";
      this.warnings.once(
        `the topic "${topic}" has ${count} partitions, and only partition 0 is used. Pass { partition: "all" } to topic() for all of them, or the number of one.`,
        `partitions of ${topic}`,
      );
    }
    if (!response.ok) throw await errorOfResponse(response);
    return response;
  }
}

function queryOf(path: string): URLSearchParams {
  return new URLSearchParams(path.slice(path.indexOf("?")));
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

export async function bodyOf(response: Response): Promise<Json> {
  return asObject(parseJson(await response.text()));
}
