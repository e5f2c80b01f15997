import { ProglogError } from "#base";
import type { Entry } from "#base";
import {
  BAD_FRAME,
  claimedFrameBytes,
  ENTRY_HEADER_BYTES,
  frameIsIntact,
  payloadChecksum,
  readEntry,
  SALT_BYTES,
  writeEntryHeader,
} from "./entry.ts";
import { decodeSide, encodeSide, markerOf } from "./side-file.ts";
import type { PrefixMarker } from "./side-file.ts";

interface LogWire {
  readonly headerBytes: number;
  writeHeader(into: Uint8Array, at: number, entry: Entry): void;
  payloadChecksum(bytes: Uint8Array, at: number): number;
  read(bytes: Uint8Array, at: number): { readonly entry: Entry; readonly end: number };
  encodeMarker(marker: unknown): Uint8Array;
  decodeMarker(bytes: Uint8Array): PrefixMarker;
}

/**
 * The wire format of entries and prefix markers between replicas. An entry has the same bytes as in
 * a segment, with its checksum. A marker has the format of a `.side` file, without the fields that
 * are specific to one disk.
 */
export const logWire: LogWire = {
  headerBytes: ENTRY_HEADER_BYTES,
  writeHeader: writeEntryHeader,
  payloadChecksum,

  /**
   * Reads the entry at `at`; its payload is a view. Throws `UNAVAILABLE` if it was corrupted,
   * `UNSUPPORTED_FORMAT` if its type is unknown.
   */
  read(bytes, at) {
    const isCut = bytes.length - at < ENTRY_HEADER_BYTES;
    const total = isCut ? BAD_FRAME : claimedFrameBytes(bytes, at);
    if (total === BAD_FRAME || at + total > bytes.length || !frameIsIntact(bytes, at, total)) {
      throw new ProglogError("UNAVAILABLE", "a received entry has an invalid checksum");
    }
    return { entry: readEntry(bytes, at, total), end: at + total };
  },

  encodeMarker(marker) {
    const nothing = { salt: new Uint8Array(SALT_BYTES), previousFirstIndex: 0, previousBytes: 0 };
    return encodeSide({ ...(marker as PrefixMarker), ...nothing, followsSparse: false });
  },

  /** Throws `UNAVAILABLE` or `UNSUPPORTED_FORMAT`, like `read`. */
  decodeMarker(bytes) {
    const side = decodeSide(bytes);
    if (side === undefined) {
      throw new ProglogError("UNAVAILABLE", "a received snapshot has an invalid checksum");
    }
    return markerOf(side);
  },
};
