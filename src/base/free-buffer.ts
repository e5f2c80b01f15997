/** `ArrayBuffer.transfer` is ES2024. Node 20 lacks it, so there all buffers are left to the garbage collector. */
interface Transferable {
  transfer?(bytes: number): unknown;
}

/**
 * Frees a buffer's memory without waiting for garbage collection. All its views become empty, so the caller must be its
 * only owner.
 *
 * This has two benefits. V8 collects garbage after every few megabytes of new buffers, but does not count freed ones,
 * so it collects less often. And the next allocation reuses the freed memory, which is still in the CPU cache and
 * causes no page faults.
 */
export function freeBuffer(buffer: ArrayBufferLike): void {
  (buffer as Transferable).transfer?.(0);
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
 * Marks a new buffer as safe for its receiver to free. The caller must keep no view of it, and must pass views to only
 * one receiver.
 *
 * Freeing matters because a buffer that is queued for a socket lives long enough to reach V8's old generation, where
 * every 64 MB of such buffers would trigger a full garbage collection.
 */
export function handOver<View extends Uint8Array>(view: View): View {
  handedOver.add(view.buffer);
  return view;
}

/**
 * The buffers behind `views` that were marked by `handOver`. The receiver may free them once it is done with all the
 * views.
 */
export function handedOverIn(views: readonly Uint8Array[]): ArrayBufferLike[] {
  const buffers = new Set<ArrayBufferLike>();
  for (const { buffer } of views) if (handedOver.has(buffer)) buffers.add(buffer);
  return [...buffers];
}
