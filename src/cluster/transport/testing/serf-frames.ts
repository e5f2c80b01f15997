import { readFileSync } from "node:fs";
import { below, chance } from "#base";
import type { Random } from "#base";
import { Keyring } from "../gossip/keyring.ts";
import { decodePacket } from "../gossip/packet.ts";
import { StreamReader } from "../gossip/stream.ts";

/** Keys of test clusters. They are not secret. */
const KEYS: Readonly<Record<string, string>> = {
  key1: "cg8StVXbQJ0gPvMd9o7yrg==",
  key2: "5K9OtfP7efFrNKe5WCQvXvnaXJ5cWP0SvXiwe0kkjM4=",
};

/** A packet, or one direction of a stream, captured from a real agent. */
interface Frame {
  readonly net: "udp" | "tcp";
  /** The frame's encoding layers (such as `crc`), outermost first, and the kinds of the messages inside. */
  readonly layers: readonly string[];
  /** Empty for an unencrypted frame. */
  readonly keyring: Keyring;
  readonly bytes: Buffer;
  readonly title: string;
}

export function serfFrames(): Frame[] {
  const text = readFileSync(new URL("serf-frames.txt", import.meta.url), "utf8");
  const lines = text.split("\n").filter((line) => line !== "" && !line.startsWith("#"));
  return lines.map((line) => {
    const [net = "", layers = "", key = "", hex = ""] = line.split(" ");
    const secret = KEYS[key];
    return {
      net: net === "tcp" ? "tcp" : "udp",
      layers: layers.split("+"),
      keyring: new Keyring(secret === undefined ? [] : [Buffer.from(secret, "base64")]),
      bytes: Buffer.from(hex, "hex"),
      title: `${net} ${layers} ${key}`,
    };
  });
}

interface FuzzTally {
  /** The number of frames that were at least partly decoded. */
  readonly understood: number;
  readonly rejected: number;
}

/** Modifies real frames at random and decodes them, which must never throw. */
export function fuzzFrames(frames: readonly Frame[], count: number, random: Random): FuzzTally {
  let understood = 0;
  for (let i = 0; i < count; i++) {
    const frame = frames[below(random, frames.length)];
    if (frame === undefined) break;
    // Strip the checksum header half of the time. Otherwise the checksum would reject the mutated frame before it
    // reached the inner decoders.
    const isInside = chance(random, 0.5) && frame.layers[0] === "crc";
    const bytes = mutate(isInside ? frame.bytes.subarray(5) : frame.bytes, frames, random);
    const isRead =
      frame.net === "udp" ? readPacket(bytes, frame) : readStream(bytes, frame, random);
    if (isRead) understood += 1;
  }
  return { understood, rejected: count - understood };
}

function readPacket(bytes: Uint8Array, { keyring }: Frame): boolean {
  return decodePacket(bytes, keyring).messages.length > 0;
}

function readStream(bytes: Uint8Array, { keyring }: Frame, random: Random): boolean {
  const reader = new StreamReader(chance(random, 0.9) ? keyring : new Keyring([]));
  const chunkBytes = 1 + below(random, bytes.length + 1);
  for (let at = 0; at < bytes.length; at += chunkBytes) {
    const verdict = reader.push(bytes.subarray(at, at + chunkBytes));
    if (verdict !== "more") return !("rejected" in verdict);
  }
  return false;
}

/**
 * Applies one to four random mutations. Each one flips a bit, overwrites a byte, truncates the frame, repeats a
 * section, or splices in random bytes or part of another frame.
 */
function mutate(original: Uint8Array, frames: readonly Frame[], random: Random): Uint8Array {
  let bytes: Uint8Array = Uint8Array.from(original);
  for (let changes = 1 + below(random, 4); changes > 0; changes--) {
    const at = below(random, bytes.length + 1);
    switch (below(random, 6)) {
      case 0:
        if (at < bytes.length) bytes[at] = (bytes[at] ?? 0) ^ (1 << below(random, 8));
        break;
      case 1:
        // Write a byte from the range of msgpack's type bytes, because those affect decoding the most.
        if (at < bytes.length) bytes[at] = 0xc0 + below(random, 64);
        break;
      case 2:
        bytes = bytes.subarray(0, at);
        break;
      case 3:
        bytes = Buffer.concat([bytes.subarray(0, at), bytes.subarray(below(random, at + 1))]);
        break;
      case 4: {
        const other = frames[below(random, frames.length)]?.bytes ?? new Uint8Array(0);
        bytes = Buffer.concat([bytes.subarray(0, at), other.subarray(below(random, other.length))]);
        break;
      }
      default: {
        const noise = Uint8Array.from({ length: below(random, 16) }, () => random.u32() & 0xff);
        bytes = Buffer.concat([bytes.subarray(0, at), noise, bytes.subarray(at)]);
      }
    }
  }
  return bytes;
}
