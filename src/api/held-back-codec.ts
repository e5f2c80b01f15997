/** The codec of `log.v1.HeldBack`, a part of the responses of Work and Search. */
import type { MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import type { HeldRange } from "../base/index.ts";
import { safe } from "./messages.ts";
import type { HeldBackSchema } from "./schemas.ts";

type Schema = typeof HeldBackSchema;

export function heldBackToMessage(ranges: readonly HeldRange[]): MessageInitShape<Schema> {
  return {
    ranges: ranges.map(({ partition, from, to }) => ({
      partition,
      from: BigInt(from),
      to: BigInt(to),
    })),
  };
}

export function heldBackOfMessage({ ranges }: MessageShape<Schema>): HeldRange[] {
  return ranges.map(({ partition, from, to }) => ({
    partition,
    from: safe(from, "from"),
    to: safe(to, "to"),
  }));
}
