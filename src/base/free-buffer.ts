/** `ArrayBuffer.transfer` is ES2024. Node 20 lacks it, so there all buffers are left to the garbage collector. */
interface Transferable {
  transfer?(bytes: number): unknown;
}

/**
 * Frees the memory of a buffer now. All its views become empty, so the caller must be its only owner.
 *
 * V8 starts a collection after every few megabytes of new buffers, and freed ones do not count. The allocator
 * also returns the same memory next, which is still in the processor's cache and causes no page faults.
 */
export function freeBuffer(buffer: ArrayBufferLike): void {
  (buffer as Transferable).transfer?.(0);
}

/** Frees a chunk from a socket whose bytes were copied, unless its buffer has other bytes too. */
export function freeChunk({ buffer, length }: Uint8Array): void {
  if (length === buffer.byteLength) freeBuffer(buffer);
}

const handedOver = new WeakSet<ArrayBufferLike>();

/**
 * Marks a new buffer that its receiver may free: the producer keeps no view of it, and passes views to only one
 * receiver. A buffer that waits for a socket survives the young generation, and each 64 MB of those would cause a full
 * garbage collection.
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
