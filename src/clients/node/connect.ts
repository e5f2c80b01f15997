import { invalid, unknownOptions, withFields } from "#base";
import { Client } from "./client.ts";
import { defaultAddress, defaultTls } from "./environment.ts";
import type { ConnectOptions } from "./options.ts";
import { warnOfUnknown } from "./warnings.ts";

const OPTIONS: Readonly<Record<keyof ConnectOptions, true>> = {
  timeoutMs: true,
  tls: true,
  credentials: true,
  topic: true,
  log: true,
  retry: true,
};

/**
 * Connects to the log at `PROGLOG_ADDRESS`, by default `127.0.0.1:8400`. The TLS files are those in
 * `PROGLOG_TLS_CA_FILE`, `PROGLOG_TLS_CERT_FILE` and `PROGLOG_TLS_KEY_FILE`, as for the command
 * line. The options `tls` and `credentials` replace them.
 */
export function connect(options?: ConnectOptions): Client;
/**
 * Connects to the log at `address`: `host:port`, or several separated by commas. One reachable
 * server is enough: the client finds the others. The connection is opened at the first call. Throws
 * `INVALID_ARGUMENT` for an invalid address, and `CONFIGURATION` for TLS files that cannot be used.
 */
export function connect(address: string, options?: ConnectOptions): Client;
export function connect(...given: [(ConnectOptions | string)?, ConnectOptions?]): Client {
  const [first, options = {}] = given;
  // An explicit undefined is rejected: with an unset variable, the client must not connect to the
  // default log.
  if (given.length > 0 && !isObject(first)) {
    warnOfUnknown("connect()", options, OPTIONS);
    return new Client(first as string, options);
  }
  const own = (first ?? {}) as ConnectOptions;
  if (own instanceof URL) {
    throw invalid(`the address must be a string such as "127.0.0.1:8400", not a URL object`);
  }
  const problem = unknownOptions("connect()", own, OPTIONS);
  if (problem !== undefined) throw invalid(problem);
  const hasSecurity = own.tls !== undefined || own.credentials !== undefined;
  return new Client(defaultAddress(), hasSecurity ? own : withFields(own, { tls: defaultTls() }));
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
