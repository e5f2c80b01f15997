import { Socket } from "node:net";
import type { Writable } from "node:stream";
import { Deque, freeBuffer, handedOverIn } from "#base";
import * as limits from "./limits.ts";
import type { RequestMemory } from "./request-memory.ts";

interface QueuedResponse {
  readonly chunks: Buffer[];
  /** The index of the first chunk that is not yet written to the socket. */
  next: number;
  readonly memory: RequestMemory;
  /** The buffers to free once the response is sent. */
  readonly buffers: readonly ArrayBufferLike[];
}

/**
 * Queues a connection's responses until they are sent.
 *
 * Each socket write is limited to `limits.kafkaProgressBytes`, because the socket reports progress only when a whole
 * write completes. If a large response were a single write, a client that reads it slowly would appear stalled.
 */
export class ResponseOutbox {
  readonly #socket: Writable;
  readonly #onEmpty: () => void;
  /** Responses that are not yet completely written to the socket. */
  readonly #queued = new Deque<QueuedResponse>();
  /** The memory of each unsent response, in order. */
  readonly #unsent = new Deque<RequestMemory>();
  /** The bytes that the operating system has accepted. */
  sentBytes = 0;
  #wasBehind = false;

  /** `onEmpty` is called when a backlog of responses has been passed completely to the operating system. */
  constructor(socket: Writable, onEmpty: () => void) {
    this.#socket = socket;
    this.#onEmpty = onEmpty;
  }

  /** Whether some response bytes have not yet been passed to the operating system. */
  get isBehind(): boolean {
    return this.#queued.length > 0 || this.#socket.writableLength > 0;
  }

  /** Whether other requests wait for memory that unsent responses hold. */
  get isInTheWay(): boolean {
    for (const memory of this.#unsent) if (memory.isInTheWay) return true;
    return false;
  }

  /** Queues a response; call `flush` afterwards. Its memory is released when it has been sent. */
  add(chunks: Buffer[], memory: RequestMemory): void {
    // Collect the buffers to free explicitly after the write. That is safe only with a real socket, because other
    // streams may still use a chunk after they have called its write callback.
    const buffers = chunks.length > 1 && this.#socket instanceof Socket ? handedOverIn(chunks) : [];
    this.#queued.push({ chunks, next: 0, memory, buffers });
    this.#unsent.push(memory);
  }

  flush(): void {
    const socket = this.#socket;
    if (this.#queued.length === 0 || !socket.writable) return;
    // Corking combines several chunks into one write, and only adds work for a single chunk.
    const isCorked = this.#queued.length > 1 || (this.#queued.peek()?.chunks.length ?? 0) > 1;
    if (isCorked) socket.cork();
    let left = limits.kafkaProgressBytes - socket.writableLength;
    let bytes = 0;
    for (let first = this.#queued.peek(); first && left > 0; first = this.#queued.peek()) {
      const chunk = takeChunk(first, left);
      const isLast = first.next === first.chunks.length;
      left -= chunk.length;
      bytes += chunk.length;
      if (isLast) this.#queued.shift();
      if (isLast || left === 0) {
        socket.write(chunk, this.#sent.bind(this, bytes, isLast ? first : undefined));
        bytes = 0;
      } else {
        socket.write(chunk);
      }
    }
    if (isCorked) socket.uncork();
    this.#wasBehind ||= this.isBehind;
  }

  /** Releases the memory of all unsent responses. Call it when the connection closes. */
  close(): void {
    this.#queued.clear();
    while (this.#unsent.length > 0) this.#unsent.shift()?.end();
  }

  #sent(bytes: number, ended: QueuedResponse | undefined, error?: Error | null): void {
    this.sentBytes += bytes;
    if (ended !== undefined) this.#unsent.shift()?.end();
    // Free the buffers only after a successful write. After an error, the operating system may still be using them.
    if (!error && !this.#socket.destroyed) ended?.buffers.forEach(freeBuffer);
    this.flush();
    if (!this.#wasBehind || this.isBehind) return;
    this.#wasBehind = false;
    this.#onEmpty();
  }
}

function takeChunk(response: QueuedResponse, bytesMax: number): Buffer {
  const chunk = response.chunks[response.next] as Buffer;
  if (chunk.length <= bytesMax) {
    response.next += 1;
    return chunk;
  }
  response.chunks[response.next] = chunk.subarray(bytesMax);
  return chunk.subarray(0, bytesMax);
}
