import { ALL_PARTITIONS, invalid, withFields } from "#base";
import { unusableOption } from "#clients/core";
import { ownTopic } from "./arguments.ts";
import { Client, type WholeTopicClient } from "./client.ts";
import { defaultAddress, defaultLogin, defaultRack, defaultTls } from "./environment.ts";
import type { AnyConnectOptions, ConnectOptions, WholeTopicConnectOptions } from "./options.ts";

const OPTIONS: Readonly<Record<keyof AnyConnectOptions, true>> = {
  timeoutMs: true,
  tls: true,
  credentials: true,
  username: true,
  password: true,
  token: true,
  tokenFile: true,
  topic: true,
  log: true,
  retry: true,
  partition: true,
  traceHeaders: true,
  recordBytesMax: true,
  clientId: true,
  rack: true,
};

/** Like `connect()`, but `topic(name)` returns a `WholeTopic`. */
export function connect(options: WholeTopicConnectOptions): WholeTopicClient;
/** Like `connect(address)`, but `topic(name)` returns a `WholeTopic`. */
export function connect(address: string, options: WholeTopicConnectOptions): WholeTopicClient;
/**
 * Creates a client from environment variables:
 *
 * - `PROGLOG_ADDRESS`, by default `127.0.0.1:8400`.
 * - `PROGLOG_TLS_CA_FILE`, `PROGLOG_TLS_CERT_FILE`, `PROGLOG_TLS_KEY_FILE`, `PROGLOG_TLS_SERVER_NAME`,
 *   `PROGLOG_USERNAME`, `PROGLOG_PASSWORD`, `PROGLOG_TOKEN` and `PROGLOG_TOKEN_FILE`. The `tls` and `credentials`
 *   options replace all of these.
 * - `PROGLOG_RACK`, which sets the `rack` option.
 *
 * @throws `INVALID_ARGUMENT` for an invalid address or an unknown option.
 * @throws `CONFIGURATION` if a TLS file or the token is unusable.
 */
export function connect(options?: ConnectOptions): Client;
/**
 * Creates a client for `address`, without reading environment variables. It connects on the first call.
 *
 * The address is `host:port` with the gRPC port and no `http://`, or a comma-separated list. One reachable
 * server is enough: the client discovers the others.
 *
 * @throws `INVALID_ARGUMENT` for an invalid address or an unknown option.
 * @throws `CONFIGURATION` if a TLS file or the token is unusable.
 * @example
 * ```ts
 * import { connect } from "proglog";
 *
 * await using client = connect("127.0.0.1:8400", { timeoutMs: 5_000 });
 * await client.topic("orders", { create: true }).produce({ value: "a book" });
 * ```
 */
export function connect(address: string, options?: ConnectOptions): Client;
export function connect(
  ...given: [(AnyConnectOptions | string)?, AnyConnectOptions?]
): Client | WholeTopicClient {
  const [first, options = {}] = given;
  // An explicit undefined is rejected, so that an unset environment variable cannot silently select the default
  // address.
  if (given.length > 0 && !isObject(first)) {
    const problem = unusableOption(options, OPTIONS);
    if (problem !== undefined) throw invalid(problem);
    checkOwnTopic(options);
    return new Client(first as string, options);
  }
  const own = (first ?? {}) as AnyConnectOptions;
  if (own instanceof URL) {
    throw invalid(`the address must be a string such as "127.0.0.1:8400", not a URL object`);
  }
  const problem = unusableOption(own, OPTIONS);
  if (problem !== undefined) throw invalid(problem);
  checkOwnTopic(own);
  const hasSecurity = own.tls !== undefined || own.credentials !== undefined;
  const address = defaultAddress();
  const secured = hasSecurity ? own : withFields(own, { tls: defaultTls(), ...defaultLogin(own) });
  return new Client(address, withFields(secured, { rack: own.rack ?? defaultRack() }));
}

function checkOwnTopic(options: AnyConnectOptions): void {
  const topic = ownTopic(options);
  if (topic === "" || options.partition !== ALL_PARTITIONS) return;
  throw invalid(
    `the "topic" option cannot be combined with partition: "all". Remove "topic" and use client.topic("${topic}")`,
  );
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
