import type { ProglogError } from "#base";
import { openCallOf } from "./open-call.ts";
import type { DuplexCall } from "./produce-call.ts";

export interface RequestStream {
  /** Ends the stream with the error, once the requests that have begun have their responses. */
  stop(error: ProglogError): void;
}

/** The open request streams of a service, which end at a shutdown. */
export class RequestStreams {
  readonly #streams = new Set<RequestStream>();
  #stopped: ProglogError | undefined;

  /** The stream must call `onClose` when it closes. */
  add(call: DuplexCall, stream: RequestStream): void {
    const open = openCallOf(call);
    if (open !== undefined) open.stopReading = (error) => stream.stop(error);
    this.#streams.add(stream);
    if (this.#stopped !== undefined) stream.stop(this.#stopped);
  }

  readonly onClose = (stream: RequestStream): void => void this.#streams.delete(stream);

  stop(error: ProglogError): void {
    this.#stopped = error;
    for (const stream of this.#streams) stream.stop(error);
  }
}
