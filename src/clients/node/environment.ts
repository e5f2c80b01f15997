import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { checkRack, checkTyped, expandPath, ProglogError, withFields } from "#base";
import { targetOf } from "./connection/addresses.ts";
import type { SecurityOptions } from "./connection/connection.ts";
import type { ClientTls } from "./connection/credentials.ts";

const DEFAULT_ADDRESS = "127.0.0.1:8400";

/**
 * `PROGLOG_ADDRESS`, by default the address of a server on this machine. An empty variable counts
 * as unset.
 */
export function defaultAddress(): string {
  const address = variable("PROGLOG_ADDRESS");
  if (address === undefined) return DEFAULT_ADDRESS;
  return named("PROGLOG_ADDRESS", () => {
    targetOf(address);
    return address;
  });
}

/**
 * The TLS files in `PROGLOG_TLS_CA_FILE` and the like, as for the command line. Returns undefined, meaning plaintext,
 * if none is set.
 */
export function defaultTls(): ClientTls | undefined {
  const files = {
    caFile: pathVariable("PROGLOG_TLS_CA_FILE"),
    certFile: pathVariable("PROGLOG_TLS_CERT_FILE"),
    keyFile: pathVariable("PROGLOG_TLS_KEY_FILE"),
  };
  if (Object.values(files).every((path) => path === undefined)) return undefined;
  return withFields(files, { serverName: variable("PROGLOG_TLS_SERVER_NAME") });
}

/**
 * Fills in missing options from environment variables. If the options choose a token or a password, the variables for
 * the other are ignored. Spaces and quotes count as part of the password.
 */
export function defaultLogin(given: SecurityOptions): SecurityOptions {
  if (given.token !== undefined || given.tokenFile !== undefined) return {};
  // The errors of `variable` show the value, so the token is validated later.
  const token = process.env["PROGLOG_TOKEN"] || undefined;
  const tokens =
    given.username === undefined && given.password === undefined
      ? { token, tokenFile: pathVariable("PROGLOG_TOKEN_FILE") }
      : {};
  const username = given.username ?? variable("PROGLOG_USERNAME");
  if (username === undefined) return tokens;
  const password = given.password ?? process.env["PROGLOG_PASSWORD"];
  return withFields(tokens, { username, password });
}

export function defaultRack(): string | undefined {
  const rack = variable("PROGLOG_RACK");
  return rack === undefined ? undefined : named("PROGLOG_RACK", () => checkRack(rack));
}

function variable(name: string): string | undefined {
  return named(name, () => checkTyped(process.env[name] ?? "")) || undefined;
}

function pathVariable(name: string): string | undefined {
  const lookups = { home: homedir, exists: existsSync };
  return named(name, () => expandPath(process.env[name] ?? "", lookups)) || undefined;
}

/** Prefixes errors of a variable's value with the variable's name. */
function named<T>(name: string, read: () => T): T {
  try {
    return read();
  } catch (cause) {
    const { code, message } = ProglogError.from(cause);
    throw new ProglogError(code, `${name}: ${message}`, { cause });
  }
}
