/**
 * Counts the elements (list items, map entries and headers) of a large request before decoding, so that a request with
 * too many is rejected before they are allocated. Counting is a separate pass driven by the `MessagePlan`, so it works
 * for both the generic decoder and the generated decoders.
 */
import type { ElementBudget } from "#base";
import * as limits from "../limits.ts";
import { FIXED64, LENGTH_DELIMITED, type ProtoReader, VARINT } from "../protobuf.ts";
import { countHeaders } from "../record-codec.ts";
import { tooDeep } from "./plan.ts";
import type { MessagePlan } from "./plan-types.ts";

export function countElements(
  plan: MessagePlan,
  reader: ProtoReader,
  budget: ElementBudget,
  depth = 1,
): void {
  if (depth > limits.messageDepthMax) throw tooDeep();
  while (reader.next()) {
    const planned = plan.byNumber[reader.field];
    if (planned === undefined) {
      reader.skip();
      continue;
    }
    const { type, isList, isPacked, plan: embedded } = planned;
    if (isPacked && reader.wireType === LENGTH_DELIMITED) {
      const packed = reader.packed(type === "double" ? FIXED64 : VARINT);
      while (!packed.isAtEnd) {
        budget.spend();
        packed.skip();
      }
      continue;
    }
    if (isList || type === "map") budget.spend();
    if (type === "record" || type === "newRecord") countHeaders(reader.message(), budget);
    else if (embedded === undefined) reader.skip();
    else countElements(embedded, reader.message(), budget, depth + 1);
  }
}
