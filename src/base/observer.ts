import { cached } from "./cached.ts";

export type LogLevel = "debug" | "info" | "warn" | "error";
export type Fields = Readonly<Record<string, string | number | boolean | undefined>>;

/**
 * The labels of a metric. Keep their cardinality low, and never use values that clients choose. Reuse one object for
 * each label set, so that the series can be looked up by object identity instead of by comparing labels.
 */
export type Labels = Readonly<Record<string, string>>;

/**
 * The interface through which components report log events and metrics.
 *
 * A metric is created when it is first used. Its name ends in its unit (`_seconds`, `_bytes`), or in `_total` if it is
 * a counter. The prefix `proglog_` is added on export.
 */
export interface Observer {
  /** Logs an event with a stable name and its fields. */
  log(level: LogLevel, event: string, fields?: Fields): void;
  /** Adds to a counter. Its name ends in `_total`. */
  count(name: string, by?: number, labels?: Labels): void;
  /** Sets a gauge; undefined removes the series. */
  gauge(name: string, value: number | undefined, labels?: Labels): void;
  /** Adds a measurement to a histogram. */
  measure(name: string, value: number, labels?: Labels): void;
}

export const silentObserver: Observer = {
  log: () => undefined,
  count: () => undefined,
  gauge: () => undefined,
  measure: () => undefined,
};

/**
 * Returns a function that maps a value to the cached labels object `{ [name]: value }`. The cache is never cleared, so
 * use it only for a small, fixed set of values.
 */
export function labelsBy(name: string): (value: string) => Labels {
  return cached((value) => ({ [name]: value }));
}

/** A span of a trace. Most calls are not sampled and have none. */
export interface Span {
  readonly traceId: string;
  /** The header `traceparent` for calls to other servers (W3C Trace Context). */
  readonly traceparent: string;
  /** Starts a child span. If the operation has already begun, pass its start time as `startedAtMs` (ms since 1970). */
  child(name: string, fields?: Fields, startedAtMs?: number): Span;
  /** Call this once. Pass an error if the server failed, but not if the request was invalid. */
  end(error?: string, fields?: Fields): void;
}

/** A method of a server. Created once per method, not per call. */
export interface CallKind {
  readonly system: "grpc" | "http" | "kafka";
  /** The gRPC service, such as `log.v1.Log`; `http` for HTTP, and `kafka` for Kafka. */
  readonly service: string;
  /**
   * The gRPC method or Kafka API, such as `Produce`, or HTTP method and path, such as `POST
   * /v1/records`.
   */
  readonly method: string;
  /** True for streams. The client determines their duration, so it does not reflect server latency. */
  readonly isStream: boolean;
}

/** Request metadata for the observer. The members are functions, so that unused values are never computed. */
export interface CallFacts {
  /** `host:port` of the client. */
  peer(): string;
  /** A header by its lower-case name. */
  header(name: string): string | undefined;
}

/** A running call. */
export interface ObservedCall {
  readonly span: Span | undefined;
  /** `received` and `sent` report the size in bytes of a stream message, or of a request or response body. */
  received(bytes: number): void;
  sent(bytes: number): void;
  /**
   * Call this once. `code` is the gRPC status (`OK`, `NOT_FOUND`) or the HTTP status (`404`). For Kafka it is `OK`
   * whenever a response was sent, even one with partition errors.
   */
  end(code: string, error?: string): void;
}

/** Observes all calls of a server, over gRPC, HTTP and Kafka's protocol. */
export interface CallObserver extends Observer {
  begin(kind: CallKind, facts: CallFacts): ObservedCall;
}

const unobservedCall: ObservedCall = {
  span: undefined,
  received: () => undefined,
  sent: () => undefined,
  end: () => undefined,
};

export const silentCallObserver: CallObserver = { ...silentObserver, begin: () => unobservedCall };
