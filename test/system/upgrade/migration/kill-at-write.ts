/**
 * A preload for a server: `KILL_AT="removal 2"` sends it SIGKILL instead of its second write with an entry of that type.
 * The count begins with the write that raises the feature level.
 */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { ENTRY_TYPE } from "../../../../src/base/index.ts";
import {
  BAD_FRAME,
  claimedFrameBytes,
  ENTRY_HEADER_BYTES,
  frameIsIntact,
  frameType,
} from "../../../../src/storage/log/format/entry.ts";

const [name = "", count] = (process.env["KILL_AT"] ?? "").split(" ");
const type = ENTRY_TYPE[name as keyof typeof ENTRY_TYPE];
let left = Number(count);
let hasRisen = false;

/** Empty if the bytes are not entries. */
function typesIn(bytes: Uint8Array): number[] {
  const types: number[] = [];
  for (let at = 0; at + ENTRY_HEADER_BYTES <= bytes.length;) {
    const total = claimedFrameBytes(bytes, at);
    if (total === BAD_FRAME || at + total > bytes.length || !frameIsIntact(bytes, at, total)) break;
    types.push(frameType(bytes, at));
    at += total;
  }
  return types;
}

const { write } = fs;
fs.write = ((...args: Parameters<typeof write>) => {
  const bytes: unknown = args[1];
  const types = bytes instanceof Uint8Array ? typesIn(bytes) : [];
  hasRisen ||= types.includes(ENTRY_TYPE.featureLevel);
  if (hasRisen && types.includes(type) && --left === 0) process.kill(process.pid, "SIGKILL");
  write(...args);
}) as typeof write;
syncBuiltinESMExports();
