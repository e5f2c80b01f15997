import { AsyncLocalStorage } from "node:async_hooks";
import type { TestContext } from "node:test";
import {
  type Context,
  context,
  type ContextManager,
  propagation,
  ROOT_CONTEXT,
  type TextMapPropagator,
  trace,
} from "@opentelemetry/api";
import { W3CTraceContextPropagator } from "@opentelemetry/core";
import { type ReadableSpan, TracerProvider } from "@opentelemetry/sdk-trace";

/** Enables global tracing until the test ends. Each finished span is added to the result. */
export function recordSpans(
  t: TestContext,
  propagator: TextMapPropagator | null = new W3CTraceContextPropagator(),
): readonly ReadableSpan[] {
  const spans: ReadableSpan[] = [];
  const done = (): Promise<void> => Promise.resolve();
  const onEnd = (span: ReadableSpan): void => void spans.push(span);
  const processor = { onStart: () => undefined, onEnd, forceFlush: done, shutdown: done };
  trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [processor] }));
  if (propagator !== null) propagation.setGlobalPropagator(propagator);
  const storage = new AsyncLocalStorage<Context>();
  const manager: ContextManager = {
    active: () => storage.getStore() ?? ROOT_CONTEXT,
    with: (active, call, self, ...args) => storage.run(active, () => call.apply(self, args)),
    bind: (_, target) => target,
    enable: () => manager,
    disable: () => manager,
  };
  context.setGlobalContextManager(manager);
  t.after(() => {
    context.disable();
    trace.disable();
    propagation.disable();
    // Before Node 24, each enabled storage slows down every promise of the later files in this process.
    storage.disable();
  });
  return spans;
}
