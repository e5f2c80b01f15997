/** Encodes bytes as base64, which the HTTP API uses for values that are not text. */
export function toBase64(bytes: Uint8Array): string {
  let binary = "";
  // Convert in chunks, because a function call takes a limited number of arguments.
  for (let at = 0; at < bytes.length; at += 8_192) {
    binary += String.fromCharCode(...bytes.subarray(at, at + 8_192));
  }
  return btoa(binary);
}

export function fromBase64(text: string): Uint8Array {
  const binary = atob(text);
  const bytes = new Uint8Array(binary.length);
  // `Uint8Array.from` with a callback is much slower than this loop, which runs on the browser's main thread.
  for (let at = 0; at < bytes.length; at++) bytes[at] = binary.charCodeAt(at);
  return bytes;
}
