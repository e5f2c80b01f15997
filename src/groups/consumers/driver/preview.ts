import * as limits from "./limits.ts";

/** The beginning of a key or a value, as text for operators. */
export function previewOf(bytes: Uint8Array | null = null): string | null {
  // As a stream, so that a character at the cut is left out.
  return (
    bytes && new TextDecoder().decode(bytes.subarray(0, limits.previewBytesMax), { stream: true })
  );
}
