import { isIP } from "node:net";
import {
  type CallOptions as GrpcCallOptions,
  type ChannelCredentials,
  type ChannelOptions,
  Client as GrpcClient,
  type ClientDuplexStream,
  type ClientReadableStream,
  credentials as grpcCredentials,
  Metadata,
} from "@grpc/grpc-js";
import { context, propagation, type TextMapSetter } from "@opentelemetry/api";
import {
  fromServiceError,
  GRPC_STATUS,
  type JobStreamName,
  type LogMethodName,
  METHODS,
} from "#api/codecs";
import {
  abortError,
  basicAuthorization,
  bearerAuthorization,
  checkRack,
  CLIENT_ID_HEADER,
  encodeClientId,
  isShutdownError,
  isTokenEnded,
  isTokenRejected,
  misconfigured,
  onAbort,
  type PasswordOptions,
  POOLED_HEADER,
  ProglogError,
  THROTTLE_HEADER,
  type TokenOptions,
  withFields,
} from "#base";
import { RECORD_METHOD_NAMES } from "#api/methods";
import type { ControlMethodName } from "#api/methods";
import { type CallToken, type TokenSource, tokenSourceOf } from "#clients/core";
import * as baseLimits from "../../../base/limits.ts";
import { defaultClientId } from "../client-id.ts";
import * as limits from "../limits.ts";
import { notSent } from "../not-sent.ts";
import { warnings } from "../warnings.ts";
import { formatHostPort, parseSeeds, targetOf } from "./addresses.ts";
import { TLS_NAMES_OPTION } from "./balancer.ts";
import {
  type ClientTls,
  ownCredentials,
  secureCredentials,
  type TlsMaterial,
  tlsNameOf,
  tokenCredentials,
  withAuthorization,
} from "./credentials.ts";
import { USE_RPC_PORT } from "./connect-problem.ts";
import { FreezeWatch } from "./freeze-watch.ts";
import { RACK_OPTION } from "./local-rack.ts";
import { PooledStream, type StreamParts } from "./pooled-stream.ts";
import { registerSchemeWithLoaded } from "./proglog-scheme.ts";
import { fitReadAhead } from "./read-ahead.ts";
import { type Route, routeOf, type Routing, setRouting } from "./route.ts";
import {
  CERTIFICATE_OPTION,
  CLIENT_ID_OPTION,
  PLAINTEXT_OPTION,
  RENEWED_OPTION,
  TOKENS_OPTION,
} from "./server-connection.ts";
import { StreamPool } from "./stream-pool.ts";
import { takeNotices, ThrottledTime, throttleMsOf } from "./throttling.ts";
import { TlsFiles } from "./tls-files.ts";
import { tokenFileSupply } from "./token-file.ts";

const CHANNEL_OPTIONS: ChannelOptions = {
  "grpc.primary_user_agent": "proglog-node",
  "grpc.max_send_message_length": baseLimits.grpcAppendBytesMax,
  "grpc.max_receive_message_length": limits.grpcResponseBytesMax,
  "grpc-node.flow_control_window": limits.clientWindowBytes,
  "grpc.initial_reconnect_backoff_ms": baseLimits.retryDelayMsMin,
  "grpc.max_reconnect_backoff_ms": limits.reconnectDelayMsMax,
  "grpc.keepalive_time_ms": limits.clientKeepaliveIntervalMs,
  "grpc.keepalive_timeout_ms": limits.clientKeepaliveTimeoutMs,
  // Disable gRPC's built-in retries. This client buffers requests itself, and decides which ones are safe to retry.
  "grpc.enable_retries": 0,
  "grpc.enable_channelz": 0,
  // Clients do not share connections, so closing a client closes its connections.
  "grpc.use_local_subchannel_pool": 1,
};

export interface OpenCall<Call> {
  readonly call: Call;
  /** Must always be called. Cancels the call if it is still running. */
  readonly release: () => void;
}

export type DuplexCall = ClientDuplexStream<Buffer, Buffer>;

export interface CallOptions {
  /** Cancels the call. */
  readonly signal?: AbortSignal | undefined;
}

export interface UnaryOptions extends CallOptions {
  readonly timeoutMs: number;
  /** Overrides the method's default route. */
  readonly route?: Route;
  /** The call must end by this time on the `performance.now()` clock, even if a quota delays it. */
  readonly latestMs?: number | undefined;
  /** Whether the caller retries after an unknown outcome. The call may then use its method's stream, if there is one. */
  readonly isSafeToRetry?: boolean;
}

/** Read-only calls with short responses. They switch to another server instead of waiting for one that hangs. */
const LEAVE_UNREADY_SERVERS: ReadonlySet<string> = new Set(["GetOffsets", "ListTopics"]);

/** The unary methods that a quota can delay. */
const THROTTLED: Readonly<Partial<Record<string, "appends" | "reads">>> = {
  Produce: "appends",
  ProduceAll: "appends",
  Schedule: "appends",
  Consume: "reads",
  Search: "reads",
  ...Object.fromEntries(RECORD_METHOD_NAMES.map((name) => [name, "reads"] as const)),
};

/** The streams that can carry the calls of unary methods. */
const STREAMS: Readonly<Partial<Record<string, LogMethodName | JobStreamName>>> = {
  Work: "WorkStream",
  Schedule: "ScheduleStream",
  WaitForJobs: "WaitForJobsStream",
  GetJob: "GetJobStream",
};

/** Set at most one of `tls` and `credentials`. Without either, a password or a token, the connection is plaintext. */
export interface SecurityOptions extends PasswordOptions, TokenOptions {
  readonly tokenFile?: string | undefined;
  readonly tls?: ClientTls | undefined;
  readonly credentials?: ChannelCredentials | undefined;
}

export interface ConnectionOptions extends SecurityOptions {
  readonly clientId?: string | undefined;
  readonly rack?: string | undefined;
}

/** How another thread can reach the servers, without the channel. */
export interface DirectAccess {
  readonly addresses: readonly string[];
  readonly tls: (TlsMaterial & Pick<ClientTls, "serverName">) | undefined;
  readonly authorization?: string | undefined;
  /** A file whose token takes precedence over `authorization`, because it may be newer. */
  readonly tokenFile?: string | undefined;
  /** The headers that name the client. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
}

/** A gRPC channel that tracks its open calls and converts every failure to a `ProglogError`. */
export class Connection {
  readonly throttled: Readonly<Record<"appends" | "reads", ThrottledTime>> = {
    appends: new ThrottledTime(),
    reads: new ThrottledTime(),
  };
  readonly #address: string;
  /** The client id, encoded for its header. */
  readonly #clientId: string;
  readonly #tokens: TokenSource | undefined;
  readonly #tokenFile: string | undefined;
  /** For each error of a stream, the stream's token. */
  readonly #tokensByError = new WeakMap<object, CallToken>();
  #directAccess: DirectAccess | undefined;
  #grpc: GrpcClient;
  #open: () => GrpcClient;
  readonly #freezes: FreezeWatch | undefined;
  readonly #files: TlsFiles | undefined;
  readonly #cancels = new Set<() => void>();
  readonly #pools = new Map<string, StreamPool>();
  #closed = false;

  /**
   * Throws `INVALID_ARGUMENT` for an invalid address or rack, and `CONFIGURATION` for TLS material or
   * credentials that cannot be used.
   */
  constructor(address: string, options: ConnectionOptions = {}) {
    this.#address = address;
    this.#clientId = encodeClientId(options.clientId ?? defaultClientId());
    const rack = checkRack(options.rack ?? "");
    const { credentials, tokenFile } = options;
    const file = tokenFile === undefined ? undefined : tokenFileSupply(tokenFile);
    const tokens = tokenSourceOf(options, { warnings }, file);
    this.#tokens = tokens;
    this.#tokenFile = tokenFile;
    const named = {
      [CLIENT_ID_OPTION]: this.#clientId,
      ...(rack !== "" && { [RACK_OPTION]: rack }),
      ...(tokens !== undefined && { [TOKENS_OPTION]: tokens }),
    };
    const authorization = basicAuthorization(options);
    const hasSecret = authorization !== undefined || tokens !== undefined;
    const tls: ClientTls | undefined = options.tls ?? (hasSecret ? {} : undefined);
    if (hasSecret && credentials !== undefined) {
      const secret = tokens === undefined ? "password" : "token";
      throw misconfigured(`a ${secret} cannot be used with the option "credentials": use "tls"`);
    }
    if (tls !== undefined && credentials !== undefined) {
      throw misconfigured(
        'the options "tls" and "credentials" both decide how the connection is encrypted: remove one of them',
      );
    }
    if (tls === undefined) {
      const plaintextOptions = credentials === undefined ? { [PLAINTEXT_OPTION]: 1 } : {};
      const known = ownCredentials(credentials ?? grpcCredentials.createInsecure());
      this.#open = () => openChannel(address, known, named, plaintextOptions);
      this.#grpc = this.#open();
      this.#freezes = this.#watchFreezes(address);
      if (credentials === undefined) this.#directAccess = this.#directAccessOf(undefined);
      return;
    }
    const open = (material: TlsMaterial, more: ChannelOptions = {}): GrpcClient =>
      openChannel(
        address,
        withAuthorization(secureCredentials(material, tls), authorization),
        named,
        tlsOptions(address, tls),
        material.cert === undefined ? {} : { [CERTIFICATE_OPTION]: 1 },
        more,
      );
    const first = TlsFiles.read(tls);
    this.#open = () => open(first);
    this.#grpc = this.#open();
    this.#freezes = this.#watchFreezes(address);
    const { serverName } = tls;
    this.#directAccess = this.#directAccessOf({ serverName, ...first }, authorization);
    this.#files = new TlsFiles(tls, first, (material) => {
      this.#open = () => open(material, { [RENEWED_OPTION]: 1 });
      this.#directAccess = this.#directAccessOf({ serverName, ...material }, authorization);
      this.#reopen();
    });
  }

  /**
   * The settings with which the lease thread connects without grpc-js. Undefined if the application passed its own gRPC
   * credentials, or an address with a gRPC scheme such as `dns:`. It is the same object until a setting changes.
   */
  get directAccess(): DirectAccess | undefined {
    const access = this.#directAccess;
    const token = this.#tokens?.latest;
    if (access === undefined || token === undefined) return access;
    const authorization = bearerAuthorization(token);
    if (authorization === access.authorization) return access;
    return (this.#directAccess = withFields(access, { authorization }));
  }

  /**
   * Returns undefined for a cluster address. In that case the balancer reconnects after a freeze, because a new channel
   * would forget the discovered servers.
   */
  #watchFreezes(address: string): FreezeWatch | undefined {
    return targetOf(address).isCluster ? undefined : new FreezeWatch(() => this.#reopen());
  }

  #directAccessOf(tls: DirectAccess["tls"], authorization?: string): DirectAccess | undefined {
    if (!targetOf(this.#address).isCluster) return undefined;
    const headers = { [CLIENT_ID_HEADER]: this.#clientId };
    return {
      addresses: parseSeeds(this.#address).map(formatHostPort),
      tls,
      authorization,
      tokenFile: this.#tokenFile,
      headers,
    };
  }

  #reopen(): void {
    const before = this.#grpc;
    this.#grpc = this.#open();
    // Closing the old channel fails only new calls and calls that are still waiting for a connection. In-flight calls
    // continue on the old connections.
    before.close();
  }

  /** A call with one response, which fails after `timeoutMs`. Time for which a quota delays it does not count. */
  unary<T>(
    name: LogMethodName | ControlMethodName,
    request: Buffer,
    decode: (bytes: Uint8Array) => T,
    options: UnaryOptions,
  ): Promise<T> {
    const unary = (): Promise<T> => this.#throttledUnary(name, request, decode, options);
    const pool = options.isSafeToRetry === true ? this.#poolOf(name) : undefined;
    if (pool === undefined) return unary();
    return pool.call(request, options, (bytes) => decodeServerResponse(decode, bytes), unary);
  }

  /** Ends the idle streams of a unary method that will not be called soon. */
  endIdleStreams(name: LogMethodName): void {
    this.#pools.get(name)?.endIdle();
  }

  #poolOf(name: string): StreamPool | undefined {
    const known = this.#pools.get(name);
    const stream = STREAMS[name];
    if (known !== undefined || stream === undefined) return known;
    const direction = THROTTLED[name];
    const pool = new StreamPool({
      open: () => this.pooled(stream),
      throttled: direction && this.throttled[direction],
      errorOf: (caught) => this.errorOf(caught),
      timeoutMessage: (waitedMs, call) => this.timeoutMessage(waitedMs, call),
    });
    this.#pools.set(name, pool);
    return pool;
  }

  /**
   * The deadline of a gRPC call cannot be extended. So if a quota would delay the call beyond it, the server rejects
   * the call, and this method repeats it with more time.
   */
  #throttledUnary<T>(
    name: LogMethodName | ControlMethodName,
    request: Buffer,
    decode: (bytes: Uint8Array) => T,
    options: UnaryOptions,
  ): Promise<T> {
    const direction = THROTTLED[name];
    if (direction === undefined) return this.#unary(name, request, decode, options);
    const beganMs = performance.now();
    const latestMs = Math.min(
      options.latestMs ?? Infinity,
      beganMs + Math.min(options.timeoutMs + limits.throttledMsMax, baseLimits.timerMsMax),
    );
    const attempt = (wantedMs: number): Promise<T> => {
      const timeoutMs = Math.min(wantedMs, latestMs - performance.now());
      const own = withFields(options, { timeoutMs });
      return this.#unary(name, request, decode, own, this.throttled[direction]).catch(retry);
    };
    const retry = (error: ProglogError): Promise<T> => {
      const throttleMs = throttleMsOf(error);
      const nowMs = performance.now();
      if (throttleMs === undefined || nowMs + 2 * limits.attemptTimeMsMin > latestMs) {
        throw error;
      }
      // Other calls may be ahead in the server's queue, so at least double the time with each attempt.
      return attempt(options.timeoutMs + throttleMs + (nowMs - beganMs));
    };
    return attempt(options.timeoutMs);
  }

  #unary<T>(
    name: LogMethodName | ControlMethodName,
    request: Buffer,
    decode: (bytes: Uint8Array) => T,
    options: UnaryOptions,
    throttled?: ThrottledTime,
  ): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      let isOver = false;
      let endThrottled: (() => void) | undefined;
      this.#assertOpen(options.signal);
      const { path, requestSerialize, responseDeserialize } = METHODS[name];
      const leave = (): void => {
        reject(new ProglogError("UNAVAILABLE", `${serverOf(call)} is not ready`));
        call.cancel();
      };
      const onUnready = LEAVE_UNREADY_SERVERS.has(name) ? leave : undefined;
      const onAbandoned = (): void => {
        reject(abandonedError(call));
        call.cancel();
      };
      const startedAtMs = Date.now();
      const token = this.#tokens?.forCall();
      const call = this.#grpc.makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        request,
        setRouting(this.#metadata(throttled !== undefined), {
          route: options.route,
          onUnready,
          onAbandoned,
        }),
        withToken({ deadline: startedAtMs + options.timeoutMs }, token),
        (error, response) => {
          release();
          isOver = true;
          endThrottled?.();
          try {
            if (response === undefined) {
              const converted = this.#errorOf(error, options.signal, token);
              throw this.#explainTimeout(converted, call, Date.now() - startedAtMs);
            }
            token?.accepted();
            resolve(decodeServerResponse(decode, response));
          } catch (failure) {
            // grpc-js does not catch errors thrown by this callback, so they would crash the process.
            reject(ProglogError.from(failure));
          }
        },
      );
      const release = this.#track(() => call.cancel(), options.signal);
      if (throttled === undefined) return;
      call.on("metadata", (metadata) => {
        if (!isOver && metadata.get(THROTTLE_HEADER).length > 0) endThrottled = throttled.begin();
      });
    });
  }

  /** A call with a stream of responses. It emits `throttled` with the milliseconds for which a quota has delayed it. */
  readStream(
    name: LogMethodName,
    request: Buffer,
    options: CallOptions = {},
    routing?: Routing,
  ): OpenCall<ClientReadableStream<Buffer>> {
    this.#assertOpen(options.signal);
    const { path, requestSerialize, responseDeserialize } = METHODS[name];
    const token = this.#tokens?.forCall();
    const call: ClientReadableStream<Buffer> = this.#grpc.makeServerStreamRequest(
      path,
      requestSerialize,
      (message) => {
        token?.accepted();
        fitReadAhead(call, message.length);
        return responseDeserialize(message);
      },
      request,
      setRouting(this.#streamMetadata(), routing),
      withToken({}, token),
    );
    takeNotices(call, (ms) => call.emit("throttled", ms));
    return { call, release: this.#trackStream(call, token, options.signal) };
  }

  /** A call with streams in both directions. It emits `throttled` like `readStream`. */
  duplex(name: LogMethodName | "Backup"): OpenCall<DuplexCall> {
    const { call, release } = this.#duplex(name, this.#streamMetadata());
    return { call, release };
  }

  /** Like `duplex`, for a stream that stays open between requests. */
  pooled(name: LogMethodName | JobStreamName): PooledStream {
    const metadata = this.#streamMetadata();
    metadata.set(POOLED_HEADER, "1");
    return new PooledStream(this.#duplex(name, metadata));
  }

  #duplex(name: LogMethodName | JobStreamName | "Backup", metadata: Metadata): StreamParts {
    this.#assertOpen();
    const { path, requestSerialize, responseDeserialize } = METHODS[name];
    const routing: Routing = { onAbandoned: () => void call.destroy(abandonedError(call)) };
    const token = this.#tokens?.forCall();
    const call: DuplexCall = this.#grpc.makeBidiStreamRequest(
      path,
      requestSerialize,
      (message) => {
        token?.accepted();
        return responseDeserialize(message);
      },
      setRouting(metadata, routing),
      withToken({}, token),
    );
    takeNotices(call, (ms) => {
      routing.heard?.();
      this.throttled[name === "GetJobStream" ? "reads" : "appends"].add(ms);
      call.emit("throttled", ms);
    });
    // Only streams to the leader get a `data` listener. It switches a stream to flowing mode, which would defeat the
    // backpressure that the other streams rely on.
    if (routeOf(path) === "leader") call.on("data", () => routing.heard?.());
    return { call, release: this.#trackStream(call, token), routing, token };
  }

  /** Cancels all calls, which fail with `CLOSED`, and closes the connections. */
  close(): void {
    this.#closed = true;
    for (const cancel of this.#cancels) cancel();
    this.#cancels.clear();
    this.#files?.close();
    this.#freezes?.close();
    this.#grpc.close();
  }

  /**
   * Converts the error of a call. The caller's signal and `close` take precedence over the received
   * status.
   */
  errorOf(caught: unknown, signal?: AbortSignal): ProglogError {
    return this.#errorOf(caught, signal, this.#tokensByError.get(caught as object));
  }

  #errorOf(caught: unknown, signal?: AbortSignal, token?: CallToken): ProglogError {
    if (caught instanceof ProglogError) return caught;
    if (signal?.aborted) return abortError(signal);
    if (this.#closed) return closedError(caught);
    const received = fromServiceError(caught);
    const error = token?.failed(received) ?? received;
    if (error.code === "UNKNOWN_METHOD") {
      const message = `${error.message}: it may be running an earlier version of proglog, or this is its health port (${USE_RPC_PORT})`;
      return new ProglogError(error.code, message, { cause: caught, details: error.details });
    }
    const neverBegan = NEVER_BEGAN.test(error.message);
    if (!neverBegan && !isBrokenOff(error)) return error;
    const { message, details } = error;
    const notAppended = neverBegan || error.notAppended;
    return new ProglogError("UNAVAILABLE", message, { cause: caught, details, notAppended });
  }

  /** The message for a call that got no response. It names the client's address if the call's server is not known. */
  timeoutMessage(waitedMs: number, call?: { getPeer(): string }): string {
    const server = serverOf(call, this.#address);
    return `${server} did not respond within ${Math.round(waitedMs) / 1_000} s: ${TIMEOUT_ADVICE}`;
  }

  /** Replaces grpc-js's timeout messages. Returns other errors unchanged. */
  #explainTimeout(
    error: ProglogError,
    call: { getPeer(): string },
    waitedMs: number,
  ): ProglogError {
    const { code, cause } = error;
    if (code !== "DEADLINE_EXCEEDED") return error;
    if (NEVER_SENT.test(error.message)) {
      const message = `the call timed out before a server could be reached at ${this.#address}: ${TIMEOUT_ADVICE}`;
      return new ProglogError(code, message, { cause, notAppended: true });
    }
    if (!NO_RESPONSE.test(error.message)) return error;
    return new ProglogError(code, this.timeoutMessage(waitedMs, call), { cause });
  }

  /** Names the client, and passes on the current trace context, if the program uses OpenTelemetry with a propagator. */
  #metadata(mayBeThrottled: boolean): Metadata {
    const metadata = new Metadata();
    metadata.set(CLIENT_ID_HEADER, this.#clientId);
    if (mayBeThrottled) metadata.set(THROTTLE_HEADER, "1");
    propagation.inject(context.active(), metadata, setter);
    return metadata;
  }

  /**
   * A stream belongs to the trace in which it was opened. `priority: i` (RFC 9218) lets the server interleave its
   * responses with those of other calls. Without it, servers on Node 24 and later finish the oldest stream first, so a
   * few streams that use the whole connection would delay every later call.
   */
  #streamMetadata(): Metadata {
    const metadata = this.#metadata(true);
    metadata.set("priority", "i");
    return metadata;
  }

  #assertOpen(signal?: AbortSignal): void {
    if (this.#closed) throw notSent(closedError());
    if (signal?.aborted) throw notSent(abortError(signal));
    this.#freezes?.check();
  }

  #trackStream(
    call: ClientReadableStream<Buffer>,
    token: CallToken | undefined,
    signal?: AbortSignal,
  ): () => void {
    // The listener is needed even without a token: cancelling emits an error, which would be uncaught if the caller has
    // removed its listener.
    call.on("error", (error) => {
      if (token !== undefined) this.#tokensByError.set(error, token);
    });
    const forget = this.#track(() => call.cancel(), signal);
    return () => {
      forget();
      call.cancel();
    };
  }

  #track(cancel: () => void, signal?: AbortSignal): () => void {
    this.#cancels.add(cancel);
    const unsubscribe = onAbort(signal, cancel);
    return () => {
      this.#cancels.delete(cancel);
      unsubscribe();
    };
  }
}

/**
 * Whether a server shutdown or a lost connection interrupted the call. No single gRPC status covers both cases. A
 * server that shuts down returns `CLOSED`, whereas grpc-js reports a lost connection as a cancelled or reset stream.
 */
function isBrokenOff(error: ProglogError): boolean {
  if (error.code === "CLOSED") return true;
  const status = (error.cause as { code?: number } | undefined)?.code;
  const fromLibrary = Object.keys(error.details).length === 0;
  if (!fromLibrary) return false;
  if (error.code === "CANCELLED") return true;
  return status === GRPC_STATUS.INTERNAL && error.message.includes("RST_STREAM");
}

/**
 * Whether a call did not begin because its server is stopping or not connected, or because it needs a new token. If so,
 * it can be retried immediately.
 */
export function wasRejected(error: ProglogError): boolean {
  if (error.code !== "UNAVAILABLE" || !error.notAppended) return false;
  if (isTokenRejected(error) || isTokenEnded(error)) return true;
  return isShutdownError(error) || NEVER_BEGAN.test(error.message);
}

/**
 * Builds the error for a call that was cancelled because its server stopped responding. The error does not set
 * `notAppended`, because the server may already have replicated the append.
 */
function abandonedError(call: { getPeer(): string }): ProglogError {
  const message = `${serverOf(call)} has stopped responding, and another server is the leader`;
  return new ProglogError("UNAVAILABLE", message);
}

function withToken(options: GrpcCallOptions, token: CallToken | undefined): GrpcCallOptions {
  if (token !== undefined) options.credentials = tokenCredentials(token);
  return options;
}

function closedError(cause?: unknown): ProglogError {
  return new ProglogError("CLOSED", "the client is closed", { cause });
}

/**
 * grpc-js's messages for calls that certainly did not begin: there was no connection, the name
 * could not be resolved (`dns:` and the like), or the server rejected the stream before any
 * processing (REFUSED_STREAM, RFC 9113 section 8.7).
 */
const NEVER_BEGAN =
  /^(Channel closed before call started|Failed to start HTTP\/2 stream|(?:Write error: )?Stream (?:refused by server|closed with error code NGHTTP2_REFUSED_STREAM)|No connection established|Name resolution failed)/;

const TIMEOUT_ADVICE = "check the server and the network, or increase the timeout";

/** grpc-js's messages for calls that timed out before there was a connection. */
const NEVER_SENT = /^Deadline exceeded.*,(waiting for [a-z ]+|Waiting for LB pick)$/;

/**
 * grpc-js's messages for calls that timed out after they were sent. The client and the server each run a timer for the
 * deadline, and either can fire first. The server's message has no details.
 */
const NO_RESPONSE = /^Deadline exceeded($| after .*remote_addr=)/;

function openChannel(
  address: string,
  credentials: ChannelCredentials,
  ...options: readonly ChannelOptions[]
): GrpcClient {
  registerSchemeWithLoaded();
  const { target, isCluster } = targetOf(address);
  // Disable the HTTP proxy for a cluster, because the client could not choose among the servers through it.
  const proxy = isCluster ? { "grpc.enable_http_proxy": 0 } : {};
  const all: ChannelOptions = {};
  Object.assign(all, CHANNEL_OPTIONS, proxy, ...options);
  return new GrpcClient(target, credentials, all);
}

function tlsOptions(address: string, { serverName }: ClientTls): ChannelOptions {
  const { isCluster } = targetOf(address);
  if (serverName !== undefined) return { "grpc.ssl_target_name_override": serverName };
  if (isCluster) return { [TLS_NAMES_OPTION]: 1 };
  const host = /^[^:]+:\/*\[?(.+?)\]?(?::\d+)?$/.exec(address)?.[1] ?? "";
  return isIP(host) === 0 ? {} : { "grpc.ssl_target_name_override": tlsNameOf(host) };
}

/** Returns the address of a call's server, for use in error messages. Returns `fallback` if it is not known yet. */
export function serverOf(call: { getPeer(): string } | undefined, fallback = "the server"): string {
  const peer = call?.getPeer() ?? "unknown";
  return peer === "unknown" ? fallback : peer;
}

/** Decodes a response. Reports any decoding error as `INTERNAL`, because a malformed response is the server's fault. */
export function decodeServerResponse<T>(decode: (bytes: Uint8Array) => T, bytes: Uint8Array): T {
  try {
    return decode(bytes);
  } catch (cause) {
    throw new ProglogError("INTERNAL", "the server's response cannot be decoded", { cause });
  }
}

const setter: TextMapSetter<Metadata> = {
  set: (metadata, key, value) => metadata.set(key, value),
};
