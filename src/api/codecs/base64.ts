import { ProglogError } from "#base";

/**
 * Decodes standard base64 (RFC 4648, section 4), padded or not. `Buffer.from` ignores invalid
 * characters, so that invalid text would become a shorter record; this function throws
 * `INVALID_ARGUMENT`, with a message that begins with `name`.
 */
export function decodeBase64(text: string, name: string): Buffer {
  const end = endOfData(text);
  const padded = end < text.length;
  const wrongLength = end % 4 === 1 || (padded && text.length % 4 !== 0);
  const bytes = Buffer.from(text, "base64");
  // Validating by re-encoding is several times faster than searching for invalid characters. An incomplete last group
  // has several valid encodings, so it is checked separately.
  const groups = Math.floor(end / 4);
  const isExact =
    bytes.toString("base64", 0, 3 * groups) === text.slice(0, 4 * groups) &&
    bytes.length >= 3 * groups;
  if (wrongLength || !isExact || /[^A-Za-z0-9+/]/.test(text.slice(4 * groups, end))) {
    throw new ProglogError("INVALID_ARGUMENT", `${name} is not base64`);
  }
  return bytes;
}

/** Returns the index at which the padding starts. */
function endOfData(text: string): number {
  let end = text.length;
  while (end > 0 && text.length - end < 2 && text[end - 1] === "=") end -= 1;
  return end;
}

/** Standard base64 with padding. */
export function encodeBase64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64");
}
