/**
 * Shortens the manual in the tarball that `npm pack` has just written (see `packed-manual.mjs`). Changing the pages
 * before packing would leave the checkout changed whenever npm fails or is interrupted.
 */
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import * as path from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";
import { manifest } from "./layout.mjs";
import { packedContent } from "./packed-manual.mjs";

const BLOCK_BYTES = 512;
/** The start and end of fields in a ustar header. */
const NAME = [0, 100];
const SIZE = [124, 136];
const CHECKSUM = [148, 156];
const PREFIX = [345, 500];

function readField(header, field) {
  return header.toString("utf8", ...field).split("\0")[0];
}

function writeNumber(header, [start, end], value) {
  header.write(`${value.toString(8).padStart(end - start - 1, "0")}\0`, start);
}

function paddingAfter(bytes) {
  return (BLOCK_BYTES - (bytes % BLOCK_BYTES)) % BLOCK_BYTES;
}

function withPackedContent(tar) {
  const parts = [];
  let at = 0;
  // An archive ends with blocks of zeros.
  while (tar[at] !== 0) {
    const header = tar.subarray(at, (at += BLOCK_BYTES));
    const size = Number.parseInt(readField(header, SIZE), 8);
    const name = path.posix.join(readField(header, PREFIX), readField(header, NAME));
    const content = packedContent(name.replace(/^package\//, ""), tar.subarray(at, at + size));
    at += size + paddingAfter(size);
    if (content === undefined) continue;
    writeNumber(header, SIZE, content.length);
    // The checksum counts its own field as spaces.
    const checksum = header.fill(" ", ...CHECKSUM).reduce((sum, byte) => sum + byte);
    writeNumber(header, CHECKSUM, checksum);
    parts.push(header, content, Buffer.alloc(paddingAfter(content.length)));
  }
  return Buffer.concat([...parts, tar.subarray(at)]);
}

function integrityOf(bytes) {
  return `sha512-${createHash("sha512").update(bytes).digest("base64")}`;
}

const { INIT_CWD = "", npm_config_pack_destination: destination = "", ...env } = process.env;
const file = path.resolve(INIT_CWD, destination, `${manifest.name}-${manifest.version}.tgz`);
const packed = fs.existsSync(file) ? fs.readFileSync(file) : undefined;

// After a dry run, or with another package manager, a file of this name is not the new tarball.
if (packed !== undefined && integrityOf(packed) === env.npm_package_integrity) {
  const shortened = gzipSync(withPackedContent(gunzipSync(packed)), { level: 9 });
  fs.writeFileSync(file, shortened);
  if (env.npm_config_loglevel !== "silent") {
    process.stderr.write(
      "proglog: removed the API pages and screenshots from the tarball; npm's summary describes it before that. " +
        `Its integrity is ${integrityOf(shortened)}\n`,
    );
  }
}
