import { invalid } from "#base";

/**
 * Splits a byte stream into messages, each prefixed with an int32 length. Unless `gather` is called, memory is used
 * only for the bytes received so far, so a client cannot force a large allocation just by declaring a large length.
 */
export class Frames {
  static readonly LENGTH_BYTES = 4;
  #chunks: Buffer[] = [];
  #received = 0;
  /**
   * The buffer that `gather` allocated for the whole first message. While it is set, `#chunks` contains only a view of
   * the part received so far.
   */
  #whole: Buffer | undefined;

  /** Whether any bytes are buffered that `next` has not returned, even if they form a complete message. */
  get isPartial(): boolean {
    return this.#received > 0;
  }

  /**
   * Whether the first message has fully arrived. Also true if it declares a negative length, for which `next` throws.
   */
  get hasMessage(): boolean {
    if (this.#received < Frames.LENGTH_BYTES) return false;
    return this.#received >= Frames.LENGTH_BYTES + this.#declaredLength();
  }

  /** The bytes that have arrived, and that `next` has not returned. */
  get bytes(): number {
    return this.#received;
  }

  /** Whether `add` would copy all of this chunk, and keep no view of it. */
  copies({ length }: Buffer): boolean {
    return this.#received + length <= (this.#whole?.length ?? 0);
  }

  add(chunk: Buffer): void {
    const whole = this.#whole;
    if (whole === undefined) {
      this.#chunks.push(chunk);
    } else {
      const copied = chunk.copy(whole, this.#received);
      const end = this.#received + copied;
      this.#chunks = [whole.subarray(0, end)];
      if (copied < chunk.length) this.#chunks.push(chunk.subarray(copied));
      if (end === whole.length) this.#whole = undefined;
    }
    this.#received += chunk.length;
  }

  /**
   * Copies the first message into one buffer while it arrives. Joining its chunks at the end would need twice the
   * memory, and block the event loop. Call it only after `nextLength` has accepted the length.
   */
  gather(): void {
    if (this.#whole !== undefined || this.hasMessage) return;
    const chunks = this.#chunks;
    this.#whole = Buffer.allocUnsafeSlow(Frames.LENGTH_BYTES + this.#declaredLength());
    this.#received = 0;
    for (const chunk of chunks) this.add(chunk);
  }

  /** Removes the first message; undefined if it is not complete. Throws like `nextLength`. */
  next(bytesMax: number): Buffer | undefined {
    const length = this.nextLength(bytesMax);
    if (length === undefined) return undefined;
    const end = Frames.LENGTH_BYTES + length;
    if (this.#received < end) return undefined;
    const first = this.#chunks[0] as Buffer;
    // Copy only up to the end of this message. If the next message's bytes shared the new buffer, they would prevent
    // the whole buffer from being garbage collected.
    const bytes = first.length >= end ? first : Buffer.concat(this.#chunks, end);
    this.#drop(end);
    return bytes.subarray(Frames.LENGTH_BYTES, end);
  }

  /**
   * Returns the first message's length prefix, or undefined if the prefix has not fully arrived. Throws
   * `INVALID_ARGUMENT` if the length is negative or above `bytesMax`.
   */
  nextLength(bytesMax: number): number | undefined {
    if (this.#received < Frames.LENGTH_BYTES) return undefined;
    const length = this.#declaredLength();
    if (length >= 0 && length <= bytesMax) return length;
    throw invalid(`a request declares a size of ${length} bytes; at most ${bytesMax} are allowed`);
  }

  /** Returns up to `bytesMax` of the first message's bytes that have arrived, without removing them. */
  peek(bytesMax: number): Buffer {
    const end = Math.min(this.#received, Frames.LENGTH_BYTES + bytesMax);
    const first = this.#chunks[0] as Buffer;
    const bytes = first.length >= end ? first : Buffer.concat(this.#chunks, end);
    return bytes.subarray(Frames.LENGTH_BYTES, end);
  }

  /** The first two bytes of the first message, which must have arrived. Unlike `peek`, it usually allocates nothing. */
  peekInt16(): number {
    const first = this.#chunks[0] as Buffer;
    const isInFirst = first.length >= Frames.LENGTH_BYTES + 2;
    return isInFirst ? first.readInt16BE(Frames.LENGTH_BYTES) : this.peek(2).readInt16BE();
  }

  #declaredLength(): number {
    if ((this.#chunks[0] as Buffer).length < Frames.LENGTH_BYTES) {
      this.#chunks = [Buffer.concat(this.#chunks)];
    }
    return (this.#chunks[0] as Buffer).readInt32BE();
  }

  #drop(bytes: number): void {
    this.#received -= bytes;
    let left = bytes;
    let whole = 0;
    for (const chunk of this.#chunks) {
      if (chunk.length > left) {
        this.#chunks[whole] = chunk.subarray(left);
        break;
      }
      left -= chunk.length;
      whole += 1;
    }
    this.#chunks = this.#chunks.slice(whole);
  }
}
