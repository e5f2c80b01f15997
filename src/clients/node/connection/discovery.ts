import type { ServerListings } from "#api/codecs";
import * as limits from "../limits.ts";
import { backoffMs } from "#base";
import type { ServerConnection } from "./server-connection.ts";
import { queryServers } from "./server-query.ts";

/** The balancer's operations that `Discovery` uses. */
export interface DiscoveryHost {
  /** Connected servers, in no order. */
  readonly ready: () => readonly ServerConnection[];
  /** Whether a connected server has stopped responding. */
  readonly isSilent: (server: ServerConnection) => boolean;
  /** Whether the known leader is connected and not silent. */
  readonly hasLeader: () => boolean;
  /** The interval between requests while there is a leader. */
  readonly intervalMs: () => number;
  /** Called with each `GetServers` response. */
  readonly responded: (listings: ServerListings) => void;
  /** Called after each attempt to refresh the server list, even if no server responded. */
  readonly asked: () => void;
}

/**
 * Keeps the server list up to date. A refresh sends `GetServers` to one server at a time until one responds, and tries
 * servers that are known to be unresponsive last.
 *
 * Refreshes run periodically. They run sooner if the list appears to be outdated, or if no leader is connected.
 */
export class Discovery {
  readonly #host: DiscoveryHost;
  /** The addresses that were sent `GetServers`, ordered by their latest request. Used to rotate among the servers. */
  readonly #askedLast: string[] = [];
  /** The in-flight `GetServers` request. `skip` stops waiting for its response, so that the next server is tried. */
  #awaited: { readonly server: ServerConnection; readonly skip: () => void } | undefined;
  #timer: NodeJS.Timeout | undefined;
  #dueMs = 0;
  #isAsking = false;
  #isSuspect = false;
  #isClosed = false;
  /** Whether the first attempt to fetch the server list has ended, successfully or not. */
  #isInformed = false;
  #failedRounds = 0;

  constructor(host: DiscoveryHost) {
    this.#host = host;
  }

  get isInformed(): boolean {
    return this.#isInformed;
  }

  /** Called when a server connects. Starts a request if no round has finished yet, or if no leader is connected. */
  connected(): void {
    if (!this.#isInformed || !this.#host.hasLeader()) void this.#ask();
  }

  /** Schedules an early refresh, because the server list may be wrong. */
  refreshSoon(): void {
    if (this.#isAsking) this.#isSuspect = true;
    else this.#schedule(limits.serversRetryMsMin);
  }

  /** Called when a server stops responding. Stops waiting for it, and schedules an early request to the others. */
  silent(server: ServerConnection): void {
    if (this.#awaited?.server === server) this.#awaited.skip();
    this.refreshSoon();
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  async #ask(): Promise<void> {
    if (this.#isAsking || this.#isClosed) return;
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const candidates = this.#rotated();
    // No timer is needed, because `connected` starts the next request as soon as a server connects.
    if (candidates.length === 0) return;
    this.#isAsking = true;
    this.#isSuspect = false;
    await this.#askOneOf(candidates);
    this.#awaited = undefined;
    this.#isAsking = false;
    // `close` may have been called during the `await`. That is harmless, because `asked` and `#schedule` then do
    // nothing.
    this.#isInformed = true;
    this.#host.asked();
    this.#schedule(this.#pauseMs());
  }

  async #askOneOf(candidates: readonly ServerConnection[]): Promise<void> {
    for (const server of candidates) {
      if (this.#isClosed) return;
      this.#remember(server.address);
      try {
        const listings = await new Promise<ServerListings | undefined>((resolve, reject) => {
          this.#awaited = { server, skip: () => resolve(undefined) };
          queryServers(server).then(resolve, reject);
        });
        if (listings === undefined) continue;
        this.#host.responded(listings);
        return;
      } catch {
        // The server may be unreachable, or deny the request: try the next one.
      }
    }
  }

  #pauseMs(): number {
    const isSettled = this.#host.hasLeader() && !this.#isSuspect;
    this.#failedRounds = isSettled ? 0 : this.#failedRounds + 1;
    if (isSettled) return this.#host.intervalMs();
    return backoffMs(this.#failedRounds, limits.serversRetryMsMin, limits.serversRetryMsMax);
  }

  /**
   * Schedules a refresh of the server list, unless one is already scheduled sooner. The delay has jitter, so that
   * clients which lost the same server do not retry together.
   */
  #schedule(ms: number): void {
    if (this.#isClosed) return;
    const delayMs = ms * (1 - Math.random() / 2);
    const atMs = performance.now() + delayMs;
    if (this.#timer !== undefined && this.#dueMs <= atMs) return;
    clearTimeout(this.#timer);
    this.#dueMs = atMs;
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      void this.#ask();
    }, delayMs);
    this.#timer.unref();
  }

  #rotated(): ServerConnection[] {
    const rank = ({ address }: ServerConnection): number => this.#askedLast.indexOf(address);
    const silence = (server: ServerConnection): number => Number(this.#host.isSilent(server));
    return this.#host.ready().toSorted((a, b) => silence(a) - silence(b) || rank(a) - rank(b));
  }

  #remember(address: string): void {
    const at = this.#askedLast.indexOf(address);
    if (at >= 0) this.#askedLast.splice(at, 1);
    this.#askedLast.push(address);
    if (this.#askedLast.length > 2 * limits.clientServersMax) this.#askedLast.shift();
  }
}
