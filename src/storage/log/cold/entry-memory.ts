import type { Entry } from "#base";

/**
 * Holds the payloads of fetched entries in buffers that can be freed immediately.
 *
 * The payloads live long enough to reach V8's old generation, where each 64 MB of dead buffers causes a full garbage
 * collection. During a replay, these collections would delay appends several times a second.
 */
export class EntryMemory {
  readonly #buffers: ArrayBuffer[] = [];

  get bytes(): number {
    return this.#buffers.reduce((sum, { byteLength }) => sum + byteLength, 0);
  }

  /** Takes ownership of an otherwise unused buffer if it contains all the payloads, which avoids copying them. */
  adopt(entries: readonly Entry[], buffer: ArrayBuffer): boolean {
    if (entries.some(({ payload }) => payload.buffer !== buffer)) return false;
    if (!this.#buffers.includes(buffer)) this.#buffers.push(buffer);
    return true;
  }

  /** Returns copies of the entries. Their payloads are valid until `free`. */
  copy(entries: readonly Entry[]): Entry[] {
    const { buffer } = Buffer.allocUnsafeSlow(
      entries.reduce((sum, { payload }) => sum + payload.length, 0),
    );
    // An empty buffer may be shared with other code, so `free` must not detach it.
    if (buffer.byteLength > 0) this.#buffers.push(buffer);
    let position = 0;
    return entries.map((entry) => {
      const payload = new Uint8Array(buffer, position, entry.payload.length);
      payload.set(entry.payload);
      position += payload.length;
      return { ...entry, payload };
    });
  }

  /**
   * Frees the payloads. Transferring a buffer detaches it and moves its memory to a new, unreferenced `ArrayBuffer`.
   * That object is in V8's young generation, so a cheap minor collection reclaims the memory.
   */
  free(): void {
    structuredClone(undefined, { transfer: this.#buffers.splice(0) });
  }
}
