import { Semaphore } from "#base";
import type { Sharer } from "#base";
import * as limits from "./limits.ts";
import { ownTurn } from "./long-steps.ts";
import type { DecodedRequest, Handler } from "./requests/index.ts";
import { WireReader } from "./wire.ts";

interface RawRequest {
  readonly handler: Handler;
  /** The request with its header. */
  readonly frame: Buffer;
  readonly headerBytes: number;
  readonly version: number;
}

/** A request's memory is reserved only after decoding, so only one request at a time may be partly decoded. */
const decoding = new Semaphore(1);

/**
 * Decodes a request. Returns a promise only if the request has too many elements for one turn of the event loop.
 * `checkWanted` runs before each further step, and throws to cancel.
 */
export function decodeInTurns(
  { handler, frame, headerBytes, version }: RawRequest,
  sender: Sharer,
  checkWanted: () => void,
): DecodedRequest | Promise<DecodedRequest> {
  const reader = new WireReader(frame, headerBytes);
  // An element takes at least one byte.
  const request =
    frame.length <= limits.kafkaDecodedPerTurn
      ? handler.decode(reader, version)
      : handler.decodeInSteps(reader, version).next().value;
  // Many elements have used much of this turn. Call `ownTurn` only to occupy the queue in `long-steps.ts`, which makes
  // other large requests wait for a later turn.
  if (reader.elements >= limits.kafkaElementsPerTurn) void ownTurn(sender);
  if (request) return request;
  return decoding.run(async () => {
    // Begin again, so that a request holds no decoded elements while it waits for `decoding`.
    for (const steps = handler.decodeInSteps(new WireReader(frame, headerBytes), version); ;) {
      await ownTurn(sender);
      checkWanted();
      const step = steps.next();
      if (step.done === true) return step.value;
    }
  }, sender);
}
