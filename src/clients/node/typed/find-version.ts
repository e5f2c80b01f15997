/** Finds or registers the schema version that a program's records reference. */
import { isDeepStrictEqual } from "node:util";
import { ProglogError, registryJson, type SchemaVersion, versionsPath } from "#base";
import { CONTROL_METHODS } from "#api/codecs";
import type { Calls } from "../calls.ts";

type Version = Required<SchemaVersion>;

/** The registry's error codes for: not found, incompatible, invalid, and a mode that allows no new versions. */
const REJECTION_CODES = /^(4040[13]|409|4220[15])$/;

/**
 * Returns the subject's version for the program's schema, registering it if necessary. `given[0]` is the program's JSON
 * Schema. The other elements are the same schema as other library versions would generate it.
 *
 * An existing version that matches any of them can be used, so that an unchanged program still starts if it cannot
 * register a version. It may lack the permission, or its schema may be incompatible with newer versions.
 */
export async function versionFor(
  calls: Calls,
  subject: string,
  given: readonly [string, ...string[]],
  signal: AbortSignal | undefined,
): Promise<Version> {
  const path = versionsPath(subject);
  const call = async (method: string, path: string, schema?: string): Promise<Version> => {
    const { encodeRequest, decodeResponse } = CONTROL_METHODS.CallSchemaRegistry;
    // Use `LENIENT`, because schema libraries generate object schemas that allow additional properties. The strict
    // policy treats adding a property to such a schema as an incompatible change.
    const fields = { schemaType: "JSON", schema, compatibilityPolicy: "LENIENT" };
    const request = encodeRequest({ method, path, body: schema ? JSON.stringify(fields) : "" });
    // Registering a schema is idempotent, so it can use the same retries as a read.
    const response = await calls.reading(signal, (timeoutMs) => {
      // Each server responds from its own log, and one may have lost schemas. Always asking the leader gives operators
      // a remedy: they can transfer leadership to a server that still has the schemas.
      const options = { signal, timeoutMs, route: "leader" } as const;
      return calls.connection.unary("CallSchemaRegistry", request, decodeResponse, options);
    });
    return registryJson(response) as Version;
  };
  const texts = new Set(given);
  let found: Version | undefined;
  for (const text of texts) {
    found ??= await call("POST", path.replace(/\/versions$/, "?equivalent=true"), text).catch(
      (caught: unknown) => void rejectionOf(caught),
    );
  }
  if (found !== undefined) {
    if (isDeepStrictEqual(withoutDefaults(found.schema), withoutDefaults(given[0]))) return found;
    // Registering an equivalent form of an old version would make it the latest, and so undo later changes.
    if ((await call("GET", `${path}/latest`)).version !== found.version) return found;
  }
  let rejection: ProglogError | undefined;
  for (const text of texts) {
    try {
      return await call("POST", path, text);
    } catch (caught) {
      const error = rejectionOf(caught);
      if (found !== undefined) return found;
      rejection ??= error;
    }
  }
  throw rejection as ProglogError;
}

/** Returns the error if the registry has rejected the request. Rethrows errors that say nothing about the schema. */
function rejectionOf(caught: unknown): ProglogError {
  const error = ProglogError.from(caught);
  if (
    error.code === "PERMISSION_DENIED" ||
    REJECTION_CODES.test(error.details["error_code"] ?? "")
  ) {
    return error;
  }
  throw caught;
}

/**
 * Parses a schema and drops its defaults, because a default such as `() => Date.now()` differs at each start and is
 * indistinguishable from a constant.
 */
function withoutDefaults(text: string): unknown {
  return JSON.parse(text, (key, value: unknown) => (key === "default" ? undefined : value));
}
