/** An `ArrayBuffer` with the ES2024 method `transfer`, which Node 20 does not have. */
interface Transferable {
  transfer?(bytes: number): unknown;
}

/** Without `transfer`, freeing a buffer takes over a microsecond, so smaller ones are left to the garbage collector. */
const POSTED_BYTES_MIN = 32 * 1024;

let closedPort: InstanceType<typeof MessageChannel>["port1"] | undefined;

/**
 * Frees a buffer's memory without waiting for garbage collection. All its views become empty, so the caller must be its
 * only owner.
 *
 * This has two benefits. V8 collects garbage after every few megabytes of new buffers, but does not count freed ones,
 * so it collects less often. And the next allocation reuses the freed memory, which is still in the CPU cache and
 * causes no page faults.
 */
export function freeBuffer(buffer: ArrayBufferLike): void {
  const transferable = buffer as Transferable;
  if (transferable.transfer !== undefined) {
    transferable.transfer(0);
  } else if (buffer.byteLength >= POSTED_BYTES_MIN && typeof MessageChannel === "function") {
    // A closed port detaches the buffers that are transferred to it, and drops them with the message.
    if (closedPort === undefined) (closedPort = new MessageChannel().port1).close();
    closedPort.postMessage(undefined, [buffer as ArrayBuffer]);
  }
}

/**
 * Frees a chunk received from a socket, once the caller has copied its bytes. Does nothing if the chunk is only part of
 * its buffer, because the rest may still be in use.
 */
export function freeChunk({ buffer, length }: Uint8Array): void {
  if (length === buffer.byteLength) freeBuffer(buffer);
}

const handedOver = new WeakSet<ArrayBufferLike>();

/**
 * Marks a newly allocated buffer, so that the code that it is passed to may free it after use (see `handedOverIn`). The
 * caller must keep no view of the buffer, and must pass its views to only one recipient.
 *
 * Without explicit freeing, a buffer that is queued for a socket lives long enough to reach V8's old generation. Every
 * 64 MB of such buffers would then trigger a full garbage collection.
 */
export function handOver<View extends Uint8Array>(view: View): View {
  handedOver.add(view.buffer);
  return view;
}

/**
 * Returns the underlying buffers of `views` that `handOver` has marked as safe to free. The caller may free those
 * buffers once it no longer needs any of the views.
 */
export function handedOverIn(views: readonly Uint8Array[]): ArrayBufferLike[] {
  const buffers = new Set<ArrayBufferLike>();
  for (const { buffer } of views) if (handedOver.has(buffer)) buffers.add(buffer);
  return [...buffers];
}
