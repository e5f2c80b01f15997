import { type Context, context, ROOT_CONTEXT } from "@opentelemetry/api";

/**
 * An OpenTelemetry context; undefined outside of any. Opaque, so that the type declarations do not depend on
 * OpenTelemetry.
 */
export type CallerTrace = object | undefined;

export function activeTrace(): CallerTrace {
  const active = context.active();
  return active === ROOT_CONTEXT ? undefined : active;
}

export function withinTrace<T>(trace: CallerTrace, run: () => T): T {
  return context.with((trace as Context | undefined) ?? ROOT_CONTEXT, run);
}
