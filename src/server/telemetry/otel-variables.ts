import { misconfigured, type ProglogError } from "#base";
import * as limits from "./limits.ts";

/** The default fraction of calls to trace when the client has sent no sampling decision. */
const SAMPLE_RATIO = 0.01;

/** The OpenTelemetry environment variables that are read here. The exporter reads its own variables. */
export interface OtelVariables {
  readonly sendsOtlp: boolean;
  readonly sampleRatio: number;
  readonly serviceName: string;
  readonly resourceAttributes: Readonly<Record<string, string>>;
}

/**
 * Parses the `OTEL_*` variables, as defined in OpenTelemetry's "Environment variable specification". Throws
 * `CONFIGURATION` for an unsupported value instead of silently ignoring it.
 */
export function readOtelVariables(
  env: Readonly<Record<string, string | undefined>>,
): OtelVariables {
  const attributes = readPairs(env["OTEL_RESOURCE_ATTRIBUTES"] ?? "");
  const { "service.name": named = "proglog", ...resourceAttributes } = attributes;
  return {
    sendsOtlp: readSendsOtlp(env),
    sampleRatio: readSampleRatio(env),
    serviceName: env["OTEL_SERVICE_NAME"] || named,
    resourceAttributes,
  };
}

function readSendsOtlp(env: Readonly<Record<string, string | undefined>>): boolean {
  if (env["OTEL_SDK_DISABLED"]?.toLowerCase() === "true") return false;
  const exporter = env["OTEL_TRACES_EXPORTER"] ?? "";
  if (exporter === "none") return false;
  if (exporter !== "" && exporter !== "otlp") {
    throw unsupported("OTEL_TRACES_EXPORTER", exporter, "otlp or none");
  }
  const endpoint =
    env["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"] || env["OTEL_EXPORTER_OTLP_ENDPOINT"] || "";
  if (exporter === "" && endpoint === "") return false;
  const protocol =
    env["OTEL_EXPORTER_OTLP_TRACES_PROTOCOL"] || env["OTEL_EXPORTER_OTLP_PROTOCOL"] || "";
  if (protocol !== "" && protocol !== "http/protobuf") {
    throw unsupported("OTEL_EXPORTER_OTLP_PROTOCOL", protocol, "http/protobuf");
  }
  return true;
}

/**
 * Reads the fraction of calls to trace from the environment. The server always follows a client's sampling decision, so
 * a sampler behaves the same with or without the `parentbased_` prefix.
 */
function readSampleRatio(env: Readonly<Record<string, string | undefined>>): number {
  const sampler = (env["OTEL_TRACES_SAMPLER"] ?? "").replace(/^parentbased_/, "");
  if (sampler === "") return SAMPLE_RATIO;
  if (sampler === "always_on") return 1;
  if (sampler === "always_off") return 0;
  if (sampler !== "traceidratio") {
    const expected =
      "always_on, always_off or traceidratio, optionally with the prefix parentbased_";
    throw unsupported("OTEL_TRACES_SAMPLER", sampler, expected);
  }
  const argument = env["OTEL_TRACES_SAMPLER_ARG"] || "1";
  const ratio = Number(argument);
  if (ratio >= 0 && ratio <= 1) return ratio;
  throw unsupported("OTEL_TRACES_SAMPLER_ARG", argument, "a number from 0 to 1");
}

/** The time limit of one export, including retries. */
export function otlpTimeoutMs(env: Readonly<Record<string, string | undefined>>): number {
  const given = env["OTEL_EXPORTER_OTLP_TRACES_TIMEOUT"] || env["OTEL_EXPORTER_OTLP_TIMEOUT"];
  const timeoutMs = Number(given);
  return timeoutMs > 0 ? timeoutMs : limits.telemetryFlushTimeoutMs;
}

function unsupported(variable: string, value: string, expected: string): ProglogError {
  return misconfigured(`${variable}: ${JSON.stringify(value)} is not supported: use ${expected}`);
}

/** Parses a list such as `team=storage,zone=a`, whose values are percent-encoded. */
function readPairs(text: string): Record<string, string> {
  const pairs: Record<string, string> = {};
  for (const pair of text.split(",")) {
    const [, name, value = ""] = /^\s*([^=\s]+)\s*=(.*)$/.exec(pair) ?? [];
    if (name === undefined) continue;
    try {
      pairs[name] = decodeURIComponent(value.trim());
    } catch {
      pairs[name] = value.trim();
    }
  }
  return pairs;
}
