import type { Duplex } from "node:stream";
import { Quota, reportLimit } from "#base";
import type { Observer } from "#base";
import * as baseLimits from "../base/limits.ts";

/**
 * Limits the share that each subject (authenticated identity) has of the client connections on all ports. A connection
 * counts once its subject is known.
 */
export class ConnectionShares {
  readonly #quota: Quota;
  readonly #observer: Observer;
  readonly #releases = new WeakMap<Duplex, () => void>();
  /** Oldest first. */
  readonly #awaitingLogin = new Set<Duplex>();

  constructor(connectionsMax: number, observer: Observer) {
    this.#quota = new Quota(connectionsMax, baseLimits.clientShareOfFree);
    this.#observer = observer;
  }

  /** Counts a connection until it is closed, or its subject changes. Returns false if the caller must close it. */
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
   * Like `admit`, for a connection that has yet to send its password. All such connections count against a single
   * share, so the oldest are closed to free capacity: otherwise idle connections would lock out every user.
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
