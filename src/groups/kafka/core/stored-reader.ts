import { FieldReader, ProglogError } from "#base";

/** Throws `UNSUPPORTED_FORMAT` for malformed bytes, with a message that begins with `what`. */
export function storedReader(bytes: Uint8Array, what: string): FieldReader {
  return new FieldReader(bytes, (why) => new ProglogError("UNSUPPORTED_FORMAT", `${what} ${why}`));
}

/** A corrupt count causes an error at the end of the input, because each item consumes some bytes. */
export function list<T>(reader: FieldReader, read: (reader: FieldReader) => T): T[] {
  const items: T[] = [];
  for (let left = reader.u32(); left > 0; left--) items.push(read(reader));
  return items;
}
