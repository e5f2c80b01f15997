import {
  context,
  propagation,
  ROOT_CONTEXT,
  SpanKind,
  SpanStatusCode,
  type TextMapGetter,
  type TextMapSetter,
  trace,
} from "@opentelemetry/api";
import { hasTraceLink, type RecordHeader } from "#base";
import type { Delivery, HandlerSpan } from "#clients/core";
import { withHeadersIfFits } from "../produce/trace-headers.ts";

const getter: TextMapGetter<readonly RecordHeader[]> = {
  keys: (headers) => headers.map(({ key }) => key),
  get: (headers, name) => {
    const value = headers.findLast(({ key }) => key === name)?.value;
    return value ? Buffer.from(value).toString() : undefined;
  },
};

const setter: TextMapSetter<RecordHeader[]> = {
  set: (headers, key, value) => void headers.push({ key, value: Buffer.from(value) }),
};

/**
 * The span of a handler, which continues or links to the trace in the record's headers. Undefined unless the program
 * uses OpenTelemetry with a propagator. Names follow OpenTelemetry's conventions for messaging.
 */
export function startHandlerSpan(
  record: Delivery,
  group: string,
  writesTraces: boolean,
): HandlerSpan | undefined {
  if (propagation.fields().length === 0) return undefined;
  const parent = propagation.extract(ROOT_CONTEXT, record.headers, getter);
  const attributes = {
    "messaging.system": "proglog",
    "messaging.operation.type": "process",
    "messaging.operation.name": "process",
    "messaging.destination.name": record.topic,
    "messaging.destination.partition.id": String(record.partition),
    "messaging.consumer.group.name": group,
    "proglog.offset": record.offset,
    "proglog.attempt": record.attempt,
  };
  // If the record's headers ask for a trace link, start a new trace that links to the producer's span. Continuing the
  // producer's trace would make it grow forever for a cron schedule, or for a job that reschedules itself.
  const origin = hasTraceLink(record.headers) ? trace.getSpanContext(parent) : undefined;
  const linked = origin && { root: true, links: [{ context: origin }] };
  const span = trace
    .getTracer("proglog")
    .startSpan(
      `process ${record.topic}`,
      { kind: SpanKind.CONSUMER, attributes, ...linked },
      parent,
    );
  const own = trace.setSpan(parent, span);
  return {
    within: (call) => context.with(own, call),
    carriedBy: (output) => {
      if (!writesTraces) return output;
      const { headers = [] } = output;
      const added: RecordHeader[] = [];
      propagation.inject(own, added, setter);
      // A handler may copy the input record's headers to its output. Overwrite any trace headers among them, so that
      // the output refers to the handler's span.
      const kept = headers.filter((header) => !added.some((each) => each.key === header.key));
      return withHeadersIfFits(output, [...kept, ...added]);
    },
    end: (failure) => {
      if (failure !== undefined) span.setStatus({ code: SpanStatusCode.ERROR, message: failure });
      span.end();
    },
  };
}
