/**
 * An `ArrayBuffer` with the ES2024 method `transfer`. Node 20 does not have that method, so on Node 20 `freeBuffer`
 * does nothing, and buffers are freed only by the garbage collector.
 */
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
