/** Finds or registers the schema version that a program's records reference. */
import { isDeepStrictEqual } from "node:util";
import { ProglogError, registryJson, type SchemaVersion, versionsPath } from "#base";
import { CONTROL_METHODS } from "#api/codecs";
import type { Calls } from "../calls.ts";

type Version = Required<SchemaVersion>;

/** The registry's error codes for: not found, incompatible, invalid, and a mode that allows no new versions. */
const REJECTION_CODES = /^(4040[13]|409|4220[15])$/;

/**
 * Returns the registry subject's version for the application's schema, and registers the schema if necessary.
 * `given[0]` is the application's JSON Schema. The other elements are the same schema as other library versions would
 * generate it.
 *
 * A registered version that matches any element is acceptable. This lets an unchanged application start even if
 * registration would fail, because of a missing permission or an incompatibility with newer versions.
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
      // Always send the request to the leader. Each server responds from its own log, which may have lost schemas. If
      // that happens, an operator can fix it by transferring leadership to a server that still has the schemas.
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
    // If the matching version is not the latest, use it without registering. Registering would make a copy of this old
    // schema the latest version, which would undo the schema changes made since.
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

/** Returns the error if it is a permission denial or one of `REJECTION_CODES`. Rethrows any other error. */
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
