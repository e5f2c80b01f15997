import { limits, ProglogError } from "#base";

/** One server-sent event with its fields. */
export interface ServerSentEvent {
  readonly event: string;
  readonly id: string;
  readonly data: string;
}

/**
 * Parses a response body as server-sent events. `EventSource` is not used because it cannot be aborted by a signal,
 * cannot send custom requests, and reconnects without limit. Throws `INTERNAL` if an event exceeds the maximum size of
 * a record's JSON.
 *
 * An event that has an id but no data is not yielded. Its id is passed to `onId`, which can return true to stop
 * reading.
 */
export async function* readEvents(
  body: ReadableStream<Uint8Array>,
  onId?: (id: string) => boolean,
): AsyncGenerator<ServerSentEvent, void, undefined> {
  const decoder = new TextDecoder();
  const reader = body.getReader();
  /** The chunks of the incomplete next event. They are joined only once, because there may be thousands. */
  let parts: string[] = [];
  let chars = 0;
  /** A newline at the end of the previous chunk. It may be the first of the two newlines that end an event. */
  let lineEnd = "";
  try {
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      const blocks = (lineEnd + decoder.decode(value, { stream: true })).split("\n\n");
      const rest = blocks.pop() ?? "";
      for (const block of blocks) {
        const { event, id, data } = parseEvent(parts.join("") + block);
        parts = [];
        chars = 0;
        if (data !== undefined) yield { event, id, data };
        else if (id !== "" && onId?.(id) === true) return;
      }
      lineEnd = rest.endsWith("\n") ? "\n" : "";
      parts.push(rest.slice(0, rest.length - lineEnd.length));
      chars += rest.length;
      if (chars > limits.recordJsonCharsMax) {
        throw new ProglogError("INTERNAL", "the server sent an event that is too large");
      }
    }
  } finally {
    // Ends the response if the caller stops reading early.
    await reader.cancel().catch(() => undefined);
  }
}

/** `data` is undefined for a block without a data line, such as a heartbeat comment. */
function parseEvent(block: string): { event: string; id: string; data: string | undefined } {
  const fields = { event: "message", id: "", data: undefined as string | undefined };
  for (const line of block.split("\n")) {
    const colon = line.indexOf(":");
    const name = colon < 0 ? line : line.slice(0, colon);
    const value = colon < 0 ? "" : line.slice(colon + 1).replace(/^ /, "");
    if (name === "data") {
      fields.data = fields.data === undefined ? value : `${fields.data}\n${value}`;
    } else if (name === "id" || name === "event") {
      fields[name] = value;
    }
  }
  return fields;
}
