/** What a replica needs to know about the releases that the servers run. */
import type { ConfigurationMember } from "#base";

export interface OlderServer {
  readonly name: string;
  /** The server's version supports the level, but its `feature-level-max` setting forbids raising the log to it. */
  readonly isHolding: boolean;
}

/** Lists the servers that have not announced support for a feature level, or whose `feature-level-max` is below it. */
export type OlderServers = (level: number) => readonly OlderServer[];

/**
 * Asks a running server which release it is, so that `OlderServers` reflects its response. Resolves with false if the
 * server does not respond in time.
 */
export type AskServer = (member: ConfigurationMember, timeoutMs: number) => Promise<boolean>;
