import { ProglogError } from "#base";

/**
 * Decodes standard base64 (RFC 4648, section 4), with or without padding. For invalid input, throws `INVALID_ARGUMENT`
 * with a message that begins with `name`. `Buffer.from` alone would silently skip invalid characters, and a corrupted
 * record would be stored.
 */
export function decodeBase64(text: string, name: string): Buffer {
  const end = endOfData(text);
  const padded = end < text.length;
  const wrongLength = end % 4 === 1 || (padded && text.length % 4 !== 0);
  const bytes = Buffer.from(text, "base64");
  // Validate by re-encoding the bytes and comparing the result with the input, which is several times faster than
  // searching for invalid characters. This works only for complete groups of four characters. A shorter final group has
  // unused bits that re-encoding may change, so it is checked with a regular expression.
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
