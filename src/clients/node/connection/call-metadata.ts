import { Metadata } from "@grpc/grpc-js";
import { context, propagation } from "@opentelemetry/api";
import type { TextMapSetter } from "@opentelemetry/api";

const setter: TextMapSetter<Metadata> = {
  set: (metadata, key, value) => metadata.set(key, value),
};

/**
 * Metadata of a call: the current trace context, if the program uses OpenTelemetry with a
 * propagator. A stream belongs to the trace in which it was opened.
 */
export function callMetadata(): Metadata {
  const metadata = new Metadata();
  propagation.inject(context.active(), metadata, setter);
  return metadata;
}

/**
 * Metadata of a stream. `priority: i` (RFC 9218) lets the server interleave its responses with
 * those of other calls. Without it, servers on Node 24 and later finish the oldest stream first, so
 * a few streams that use the whole connection would delay every later call.
 */
export function streamMetadata(): Metadata {
  const metadata = callMetadata();
  metadata.set("priority", "i");
  return metadata;
}
