import type { Duplex } from "node:stream";
import { Quota, reportLimit } from "#base";
import type { Observer } from "#base";
import * as baseLimits from "../base/limits.ts";

/**
 * Enforces a connection quota for each subject (authenticated client), summed over all ports. A connection starts to
 * count against the quota when its client has been identified.
 */
export class ConnectionShares {
  readonly #quota: Quota;
  readonly #observer: Observer;
  readonly #releases = new WeakMap<Duplex, () => void>();
  /** The connections that have not sent their password yet, oldest first. */
  readonly #awaitingLogin = new Set<Duplex>();

  constructor(connectionsMax: number, observer: Observer) {
    this.#quota = new Quota(connectionsMax, baseLimits.clientShareOfFree);
    this.#observer = observer;
  }

  /**
   * Counts a connection against the connection quota of `subject`, until the socket closes or is admitted under another
   * subject. Returns false if the quota is exhausted, in which case the caller must close the socket.
   */
  admit(socket: Duplex, subject: string): boolean {
    // Connections of anonymous clients are limited by each port instead.
    if (subject === "" || socket.destroyed) return true;
    this.#releases.get(socket)?.();
    if (!this.#quota.admits(subject, 1)) {
      reportLimit(this.#observer, "connections", subject);
      return false;
    }
    this.#quota.add(subject, 1);
    const release = (): void => {
      this.#releases.delete(socket.off("close", release));
      this.#awaitingLogin.delete(socket);
      this.#quota.add(subject, -1);
    };
    this.#releases.set(socket.on("close", release), release);
    return true;
  }

  /**
   * Like `admit`, for a connection that has not sent its password yet. All such connections share one quota. When that
   * quota is exhausted, the oldest of them are closed to make room. Otherwise idle connections could fill the quota and
   * prevent every user from logging in.
   */
  admitUntilLogin(socket: Duplex, subject: string): boolean {
    for (const oldest of this.#awaitingLogin) {
      if (this.#quota.admits(subject, 1)) break;
      reportLimit(this.#observer, "connections", subject);
      this.#releases.get(oldest)?.();
      oldest.destroy();
    }
    const isAdmitted = this.admit(socket, subject);
    if (this.#releases.has(socket)) this.#awaitingLogin.add(socket);
    return isAdmitted;
  }
}
