import {
  decodeConfiguration,
  encodeConfiguration,
  parseBoundedJson,
  ProglogError,
  withFields,
} from "#base";
import type { Configuration } from "#base";
import type { ConfigurationChange, ConfigurationOperation } from "../entry.ts";
import { changeConfiguration } from "./configuration.ts";

/**
 * The payload of a `configuration` entry: JSON with the resulting configuration, and the change
 * itself in `change`. The core needs the change to find members that are new.
 */
export function encodeConfigurationEntry(change: ConfigurationChange): Uint8Array {
  const { version, transition, operations, configuration } = change;
  const value = withFields(configuration ?? {}, { change: { version, transition, operations } });
  return encodeConfiguration(value as unknown as Configuration);
}

/** Returns the configuration that results from applying `change`, or `before` if the change is invalid. */
export function resultOf(before: Configuration, change: ConfigurationChange): Configuration {
  if (change.configuration !== undefined) return change.configuration;
  const result = changeConfiguration(before, change);
  return result.kind === "changed" ? result.configuration : before;
}

const KINDS: ReadonlySet<unknown> = new Set(["addVoter", "addLearner", "remove", "update"]);
const TRANSITIONS: ReadonlySet<unknown> = new Set(["auto", "implicit", "explicit"]);

/**
 * Reads the change from a configuration entry. Throws `UNSUPPORTED_FORMAT` for any other payload.
 */
export function decodeConfigurationEntry(payload: Uint8Array): ConfigurationChange {
  const value = parse(payload);
  const { version, transition, operations } = (value["change"] ?? {}) as Record<string, unknown>;
  const valid =
    (version === 1 || version === 2) &&
    TRANSITIONS.has(transition) &&
    Array.isArray(operations) &&
    operations.every(isOperation);
  if (!valid) throw unknownShape();
  const change: ConfigurationChange = {
    version,
    transition: transition as ConfigurationChange["transition"],
    operations: operations as readonly ConfigurationOperation[],
  };
  const hasResult = Object.keys(value).length > 1;
  return hasResult ? withFields(change, { configuration: decodeConfiguration(payload) }) : change;
}

function parse(payload: Uint8Array): Record<string, unknown> {
  let value: unknown;
  try {
    value = parseBoundedJson(new TextDecoder("utf-8", { fatal: true }).decode(payload));
  } catch (cause) {
    throw unknownShape(cause);
  }
  if (typeof value !== "object" || value === null) throw unknownShape();
  return value as Record<string, unknown>;
}

function isOperation(operation: unknown): boolean {
  const { kind, member } = (operation ?? {}) as Record<string, unknown>;
  const { replicaId, name } = (member ?? {}) as Record<string, unknown>;
  return KINDS.has(kind) && Number.isSafeInteger(replicaId) && typeof name === "string";
}

function unknownShape(cause?: unknown): ProglogError {
  const message =
    "a configuration entry in the log cannot be decoded; it may come from a newer version";
  return new ProglogError("UNSUPPORTED_FORMAT", message, { cause });
}
