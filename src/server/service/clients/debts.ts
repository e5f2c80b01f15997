import * as limits from "./limits.ts";
import { NO_CHARGE } from "./throttle.ts";
import type { Charge, Throttle } from "./throttle.ts";

/**
 * The charges of one Kafka connection that may be unpaid. Kafka's clients pay for a request afterwards, by waiting. A
 * closed connection no longer waits, so its debt would fall on the other clients of its quota.
 */
export class ConnectionDebts {
  /** The most recently charged throttle is the last. */
  readonly #charges = new Map<Throttle, Charge>();
  #isClosed = false;

  /** Call this right after `bytes` were charged to the throttle. */
  add(throttle: Throttle, bytes: number): void {
    const charges = this.#charges;
    const earlierBytes = throttle.unpaidBytes(charges.get(throttle) ?? NO_CHARGE);
    charges.delete(throttle);
    charges.set(throttle, { mark: throttle.chargedBytes, bytes: earlierBytes + bytes });
    // Each client id can have a throttle in either direction. A charge that is forgotten counts as that of a closed
    // connection, because closing this one could no longer limit it.
    for (const [oldest, charge] of charges) {
      if (charges.size <= 2 * limits.connectionClientsMax) break;
      oldest.abandon(charge);
      charges.delete(oldest);
    }
    if (this.#isClosed) this.close();
  }

  /** Takes back the latest `bytes` that the connection was charged. */
  refund(throttle: Throttle, bytes: number): void {
    const charge = this.#charges.get(throttle);
    // The throttle has taken over the charge, and may have forgiven it already.
    if (charge === undefined) return;
    throttle.refund({ mark: charge.mark, bytes });
    this.#charges.set(throttle, { mark: charge.mark, bytes: Math.max(0, charge.bytes - bytes) });
  }

  close(): void {
    this.#isClosed = true;
    for (const [throttle, charge] of this.#charges) throttle.abandon(charge);
    this.#charges.clear();
  }
}
