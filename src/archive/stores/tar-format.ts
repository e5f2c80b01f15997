/** The headers of POSIX's ustar format. */
import { assert } from "../../base/index.ts";

export const BLOCK_BYTES = 512;
/** The two empty blocks at the end of a file. */
export const END_BYTES: number = 2 * BLOCK_BYTES;

const NAME_BYTES = 100;
const AT = { mode: 100, uid: 108, gid: 116, size: 124, time: 136, sum: 148, type: 156, magic: 257 };

export function paddingBytes(sizeBytes: number): number {
  return (BLOCK_BYTES - (sizeBytes % BLOCK_BYTES)) % BLOCK_BYTES;
}

export function encodeHeader(
  name: string,
  sizeBytes: number,
  mode: number,
  timeMs: number,
): Buffer {
  assert(Buffer.byteLength(name) <= NAME_BYTES && sizeBytes < 8 ** 11, "the object fits ustar");
  const header = Buffer.alloc(BLOCK_BYTES);
  const octal = (at: number, digits: number, value: number): void => {
    header.write(value.toString(8).padStart(digits, "0"), at);
  };
  header.write(name);
  octal(AT.mode, 7, mode);
  octal(AT.uid, 7, 0);
  octal(AT.gid, 7, 0);
  octal(AT.size, 11, sizeBytes);
  octal(AT.time, 11, Math.floor(timeMs / 1000));
  header.write("0", AT.type);
  header.write("ustar\u000000", AT.magic);
  header.write(" ", AT.sum + 7);
  octal(AT.sum, 6, checksum(header));
  return header;
}

export interface TarHeader {
  readonly name: string;
  readonly sizeBytes: number;
  /** False for folders, links and the extended headers of other programs. */
  readonly isFile: boolean;
}

/** Undefined if the block is not a valid header. */
export function decodeHeader(header: Buffer): TarHeader | undefined {
  const text = (at: number, bytes: number): string =>
    header.toString("utf8", at, at + bytes).split("\0")[0] ?? "";
  const size = text(AT.size, 12).trim();
  if (parseInt(text(AT.sum, 8), 8) !== checksum(header) || !/^[0-7]+$/.test(size)) return undefined;
  const name = text(0, NAME_BYTES).replace(/^\.\//, "");
  return { name, sizeBytes: parseInt(size, 8), isFile: /^0?$/.test(text(AT.type, 1)) };
}

/** The sum of all bytes, with spaces in place of the sum. */
function checksum(header: Buffer): number {
  return header.reduce((sum, byte, at) => sum + (at >= AT.sum && at < AT.sum + 8 ? 0x20 : byte), 0);
}
