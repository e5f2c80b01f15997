import { ProglogError } from "#base";

export function tooLarge(bytesMax: number, cause?: unknown): ProglogError {
  const message = `the compressed batch exceeds ${bytesMax} bytes after decompression`;
  return new ProglogError("BATCH_TOO_LARGE", message, {
    cause,
    details: { bytesMax: String(bytesMax) },
  });
}

/** `codec` is the name of the format. */
export function damaged(codec: string, cause?: unknown): ProglogError {
  const message = `the batch's ${codec} block cannot be decompressed`;
  return new ProglogError("CORRUPT_BATCH", message, { cause });
}

export function trailingBytes(codec: string): ProglogError {
  return new ProglogError("CORRUPT_BATCH", `the batch has data after its ${codec} block`);
}
