import type { ChannelCredentials } from "@grpc/grpc-js";
import type { PasswordOptions } from "#base";
import type { Position, StreamOptions, WholeTopicsDefault } from "#clients/core";
import type { CallOptions } from "./connection/connection.ts";
import type { ClientTls } from "./connection/credentials.ts";
import type { RetrySettings } from "./retry.ts";

export interface ConnectOptions extends PasswordOptions {
  /**
   * Milliseconds, by default 30,000. The limit applies to a call with one response, including its
   * retries; to each batch of a producer; and to a stream that waits for records that already
   * exist. To limit a single call, pass a `signal`.
   */
  readonly timeoutMs?: number | undefined;
  /**
   * `{ caFile, certFile, keyFile }`, or PEM text. Default: plaintext. `{}` is TLS with the
   * authorities that Node trusts, and the default with a password.
   */
  readonly tls?: ClientTls | undefined;
  /** Channel credentials made with `@grpc/grpc-js`, instead of `tls`. */
  readonly credentials?: ChannelCredentials | undefined;
  /** The topic of the client's own methods, which use its partition 0. Default: `default`. */
  readonly topic?: string | undefined;
  /** Another name for `topic`. */
  readonly log?: string | undefined;
  /** Default: 7 attempts, 50 ms to 2 s apart. Reading with `follow` has 60 attempts. */
  readonly retry?: RetrySettings | undefined;
  /** False: records that are appended in a span of OpenTelemetry get no header `traceparent`. Default: true. */
  readonly traceHeaders?: boolean | undefined;
  /**
   * The largest record that the client sends: 1 MiB (default) to 16 MiB. Raise it together with `max.message.bytes`
   * of the topic. Reading needs no option.
   */
  readonly recordBytesMax?: number | undefined;
}

export interface WholeTopicConnectOptions
  extends Omit<ConnectOptions, "topic" | "log">, WholeTopicsDefault {}

export type AnyConnectOptions = ConnectOptions & Partial<WholeTopicsDefault>;

export interface ProduceOptions extends CallOptions {
  /** Append at exactly this offset; otherwise fail with `OFFSET_MISMATCH`. */
  readonly expectedOffset?: number | undefined;
}

export interface ProduceAnswer {
  readonly offset: number;
  readonly term: number;
  readonly timestampMs: number;
  readonly duplicate: boolean;
}

export interface TopicProduceAnswer extends ProduceAnswer {
  readonly partition: number;
}

export interface ReadOptions extends CallOptions {
  /**
   * `linearizable`: the read includes every record acknowledged to any client before the call.
   * `stale`, the default: one server answers from its own copy, which may be behind but includes
   * the records that this client produced.
   */
  readonly consistency?: "stale" | "linearizable" | undefined;
  /** Wait until the server has the record at this offset. */
  readonly minOffset?: number | undefined;
  /** Return keys and values that name a registered schema as JSON. */
  readonly decode?: boolean | undefined;
}

export interface OffsetsOptions extends CallOptions, Pick<ReadOptions, "consistency"> {
  /** Milliseconds since 1970. */
  readonly timestampMs?: number | undefined;
}

export interface RecordsOptions extends ReadOptions, StreamOptions {
  /** Default: `start`. */
  readonly from?: Position | undefined;
}

export interface TopicRecordsOptions extends Omit<RecordsOptions, "from" | "minOffset"> {
  /**
   * Default: `start`. A list has one offset for each partition, like `position` of a stream. Partitions
   * beyond the list are read from their start.
   */
  readonly from?: Exclude<Position, number> | readonly number[] | undefined;
}
