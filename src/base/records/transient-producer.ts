/**
 * A *transient* producer is the idempotent producer behind a client's plain `produce()`. The client registers a new
 * producer whenever its current one is lost, so the leader evicts transient producers before any other producer.
 */
import { producerNameBytesMax } from "../limits.ts";

/**
 * The name to pass to `CreateProducer` to get a transient producer. It is deliberately one byte over the length limit,
 * so it cannot collide with an application's producer name.
 */
export const TRANSIENT_PRODUCER_NAME: string = "*".repeat(producerNameBytesMax + 1);

/** Transient ids start far above other producers' ids, which are log indexes. */
export const TRANSIENT_PRODUCER_ID_MIN: number = 2 ** 52;
const TRANSIENT_PRODUCER_ID_END = TRANSIENT_PRODUCER_ID_MIN + 2 ** 51;

export function isTransientProducer(id: number): boolean {
  return id >= TRANSIENT_PRODUCER_ID_MIN && id < TRANSIENT_PRODUCER_ID_END;
}
