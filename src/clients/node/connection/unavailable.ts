import type { Metadata } from "@grpc/grpc-js";
import { toServiceError } from "#protocols/api";
import { NOT_RETRYABLE, ProglogError } from "#base";
import type { TlsProblem } from "./connect-problem.ts";

/** Why one server cannot be used. */
export interface ServerProblem {
  readonly address: string;
  readonly problem: string;
  readonly tlsProblem: TlsProblem | undefined;
}

/**
 * The status of a call for which no server is reachable. It says that nothing was sent, in the same
 * form as a server's error. If every connection fails for a reason of TLS, a retry cannot help.
 */
export function unavailableStatus(servers: readonly ServerProblem[]): {
  readonly code: number;
  readonly details: string;
  readonly metadata: Metadata;
} {
  const problems = servers.map(({ address, problem }) => `${address}: ${problem}`);
  const message = `no server can be reached (${problems.join("; ")})`;
  const [tls] = servers.map(({ tlsProblem }) => tlsProblem);
  const isFinal = tls !== undefined && servers.every(({ tlsProblem }) => tlsProblem !== undefined);
  const details = isFinal ? { tls, ...NOT_RETRYABLE } : {};
  return toServiceError(new ProglogError("UNAVAILABLE", message, { details, notAppended: true }));
}
