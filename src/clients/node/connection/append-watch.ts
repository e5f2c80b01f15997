import * as limits from "../limits.ts";
import type { ServerConnection } from "./server-connection.ts";

/** The balancer's operations that `AppendWatch` uses. */
export interface WatchHost {
  /** Connected servers, in no order. */
  readonly ready: () => readonly ServerConnection[];
  /** Whether a server responds to a health check in time, with any result. */
  readonly responds: (server: ServerConnection) => Promise<boolean>;
  /** Called after each check that a silent server has missed. */
  readonly silent: (server: ServerConnection) => void;
}

/** The callbacks through which a call reports to `AppendWatch`. */
export interface WatchedCall {
  /** The server has sent a response. */
  readonly heard: () => void;
  readonly ended: () => void;
}

interface Watch {
  /** The time of the last response, or of the start of the watch. */
  heardMs: number;
  isSilent: boolean;
  timer: NodeJS.Timeout | undefined;
  readonly calls: Set<{ readonly abandon: (() => void) | undefined }>;
}

/**
 * Notices a frozen leader, whose connection stays open until the keepalive timeout.
 *
 * A server is _silent_ if it has calls on the `leader` route, has sent nothing for an interval, and then misses a
 * health check. The check needs no disk, so a slow append is not silence. Silence alone never cancels a call, because
 * that would leave its outcome unknown, and a leader that was only blocked still responds.
 */
export class AppendWatch {
  readonly #host: WatchHost;
  /** An entry is removed at the first tick without calls. */
  readonly #watches = new Map<ServerConnection, Watch>();
  #isClosed = false;

  constructor(host: WatchHost) {
    this.#host = host;
  }

  isSilent(server: ServerConnection): boolean {
    return this.#watches.get(server)?.isSilent === true;
  }

  track(server: ServerConnection, abandon: (() => void) | undefined): WatchedCall {
    const watch = this.#watches.get(server) ?? this.#begin(server);
    const call = { abandon };
    watch.calls.add(call);
    return { heard: () => hear(watch), ended: () => void watch.calls.delete(call) };
  }

  /** Abandons the calls of all silent servers except the leader. */
  abandonAllBut(leader: ServerConnection): void {
    for (const [server, { isSilent, calls }] of this.#watches) {
      if (isSilent && server !== leader) for (const { abandon } of [...calls]) abandon?.();
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const { timer } of this.#watches.values()) clearTimeout(timer);
    this.#watches.clear();
  }

  #begin(server: ServerConnection): Watch {
    const heardMs = performance.now();
    const watch: Watch = { heardMs, isSilent: false, timer: undefined, calls: new Set() };
    this.#watches.set(server, watch);
    this.#tickLater(server, watch);
    return watch;
  }

  /**
   * Schedules the next check. A silent server is rechecked immediately, because the apparent silence may have been a
   * stall of this process's event loop.
   */
  #tickLater(server: ServerConnection, watch: Watch): void {
    if (this.#isClosed) return;
    const delayMs = Math.max(1, watch.heardMs + limits.healthIntervalMs - performance.now());
    watch.timer = setTimeout(() => void this.#tick(server, watch), delayMs).unref();
  }

  async #tick(server: ServerConnection, watch: Watch): Promise<void> {
    if (watch.calls.size === 0) {
      this.#watches.delete(server);
      return;
    }
    const { heardMs } = watch;
    if (performance.now() - heardMs >= limits.healthIntervalMs) {
      // Skip the health check if there is no other server to fail over to.
      const canCheck = server.isReady && this.#host.ready().length > 1;
      if (!canCheck || (await this.#host.responds(server))) {
        hear(watch);
      } else if (watch.heardMs === heardMs) {
        watch.isSilent = true;
        this.#host.silent(server);
      }
    }
    this.#tickLater(server, watch);
  }
}

function hear(watch: Watch): void {
  watch.heardMs = performance.now();
  watch.isSilent = false;
}
