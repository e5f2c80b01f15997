/** A key, a value or a header while the user edits it. */
import { type DecodedRecord, invalid } from "#base";
import { bytesOfHex, decode, hexOf } from "./content.ts";

/** An existing record that the user is copying into the append form. */
export type Original = DecodedRecord & { readonly partition: number };

export interface Draft {
  /** Null and the empty string are both displayed as an empty field. */
  readonly text: string | null;
  readonly isHex: boolean;
}

/**
 * Converts bytes to editable text. Uses hex if they are binary, or if the form field would alter them: an `<input>`
 * drops line ends, and a `<textarea>` drops CR.
 */
export function draftOf(bytes: Uint8Array | null, field: "input" | "textarea"): Draft {
  if (bytes === null) return { text: null, isHex: false };
  const { text, isBinary } = decode(bytes);
  const isHex = isBinary || (field === "input" ? /[\r\n]/ : /\r/).test(text);
  return { text: isHex ? hexOf(bytes) : text, isHex };
}

/** Encodes a draft as bytes. `name` identifies the field in the error message for invalid hex. */
export function bytesOf({ text, isHex }: Draft, name: string): Uint8Array | null {
  if (text === null) return null;
  const bytes = isHex ? bytesOfHex(text) : new TextEncoder().encode(text);
  if (bytes === undefined) {
    throw invalid(`${name} is not valid hex: enter two digits per byte, such as 00 ff`);
  }
  return bytes;
}
