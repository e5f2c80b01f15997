import * as limits from "./limits.ts";

/** The beginning of a key or a value, as text for operators. */
export function previewOf(bytes: Uint8Array | null = null): string | null {
  // If truncation splits a multi-byte character, `stream: true` omits it instead of emitting a replacement character.
  return (
    bytes && new TextDecoder().decode(bytes.subarray(0, limits.previewBytesMax), { stream: true })
  );
}
