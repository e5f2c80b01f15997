import { FieldReader, ProglogError } from "#base";

/** Throws `UNSUPPORTED_FORMAT` for malformed bytes, with a message that begins with `what`. */
export function storedReader(bytes: Uint8Array, what: string): FieldReader {
  return new FieldReader(bytes, (why) => new ProglogError("UNSUPPORTED_FORMAT", `${what} ${why}`));
}

/**
 * Reads a u32 count, and then that many items. The count needs no validation: each item consumes input, so a count that
 * is too large makes the reader throw when the input runs out.
 */
export function list<T>(reader: FieldReader, read: (reader: FieldReader) => T): T[] {
  const items: T[] = [];
  for (let left = reader.u32(); left > 0; left--) items.push(read(reader));
  return items;
}
