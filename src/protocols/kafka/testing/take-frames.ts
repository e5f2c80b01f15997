import type { Frames } from "../frames.ts";
import * as limits from "../limits.ts";

/** Adds bytes, and returns all messages that they complete. Throws like `Frames.next`. */
export function takeFrames(frames: Frames, chunk: Buffer): Buffer[] {
  frames.add(chunk);
  const taken: Buffer[] = [];
  for (;;) {
    const frame = frames.next(limits.kafkaRequestBytesMax);
    if (frame === undefined) return taken;
    taken.push(frame);
  }
}
