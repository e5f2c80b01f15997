/**
 * Frees the large messages of gRPC calls when their writes end. A message that has waited for its client is in V8's old
 * generation, and a large heap is collected rarely. The meter gives the message's memory to the next response
 * immediately, so the process would hold both: after a closed connection, almost twice the memory for responses.
 */
import { Duplex } from "node:stream";
import { freeBuffer } from "#base";

/** Smaller messages are not worth the callback. */
const FREED_BYTES_MIN = 32 * 1024;
/** One byte for compression, and the length in four bytes. */
const PREFIX_BYTES = 5;

type Callback = (error?: Error | null) => void;

/** Returns a `write` method for the streams of one connection. `isWriting` tells if its socket has a pending write. */
export function freeingWrite(isWriting: () => boolean): Duplex["write"] {
  const write = Reflect.get(Duplex.prototype, "write") as (...args: unknown[]) => boolean;
  return function (this: Duplex, chunk: unknown, second?: unknown, third?: unknown): boolean {
    if (!isFramedCopy(chunk) || typeof second !== "function") {
      return write.call(this, chunk, second, third);
    }
    return write.call(this, chunk, (error?: Error | null) => {
      // If the stream was reset, a pending write of the socket may still refer to a part of the message.
      if ((!error && !this.destroyed) || !isWriting()) freeBuffer(chunk.buffer);
      (second as Callback)(error);
    });
  };
}

/** grpc-js copies each message behind its prefix, into a buffer that nothing else uses. */
function isFramedCopy(chunk: unknown): chunk is Buffer {
  return (
    Buffer.isBuffer(chunk) &&
    chunk.length >= FREED_BYTES_MIN &&
    chunk.length === chunk.buffer.byteLength &&
    chunk.readUInt32BE(1) === chunk.length - PREFIX_BYTES
  );
}
