import { lookUp, testCompatibility } from "./candidate.ts";
import { deleteSubject, deleteVersion } from "./deletions.ts";
import { registryError } from "./errors.ts";
import * as reads from "./reads.ts";
import { register } from "./register.ts";
import { paged, SCHEMA_TYPES } from "./request.ts";
import type { Call } from "./request.ts";
import { deleteConfig, deleteMode, getConfig, getMode, setConfig, setMode } from "./settings.ts";

/** Receives the path segments that match `*`. A string result is the response body; other results are sent as JSON. */
type Handler = (call: Call, ...segments: string[]) => unknown;
type Route = Readonly<Record<string, Handler>>;

const CONFIG: Route = { GET: getConfig, PUT: setConfig, DELETE: deleteConfig };
const MODE: Route = { GET: getMode, PUT: setMode, DELETE: deleteMode };

export const ROUTES: Readonly<Record<string, Route>> = {
  "/schemas/ids/*": { GET: (call, id) => reads.getSchema(call, Number(id)) },
  "/schemas/ids/*/schema": {
    GET: async (call, id) => (await reads.getSchema(call, Number(id))).schema,
  },
  "/schemas/ids/*/versions": {
    GET: async (call, id) => paged(call, await reads.usesOfId(call, Number(id))),
  },
  "/schemas/ids/*/subjects": {
    GET: async (call, id) => {
      const uses = await reads.usesOfId(call, Number(id));
      return paged(call, [...new Set(uses.map(({ subject }) => subject))]);
    },
  },
  "/schemas/guids/*": { GET: (call, guid) => reads.getSchema(call, guid.toLowerCase()) },
  "/schemas/guids/*/ids": { GET: (call, guid) => reads.idsOfGuid(call, guid.toLowerCase()) },
  "/schemas/types": { GET: () => SCHEMA_TYPES },
  "/schemas": { GET: reads.listSchemas },
  "/subjects": { GET: reads.listSubjects },
  "/subjects/*": { POST: lookUp, DELETE: deleteSubject },
  "/subjects/*/metadata": { GET: reads.getByMetadata },
  "/subjects/*/versions": { GET: reads.listVersions, POST: register },
  "/subjects/*/versions/*": { GET: reads.getVersion, DELETE: deleteVersion },
  "/subjects/*/versions/*/schema": {
    GET: async (call, subject, version) => (await reads.getVersion(call, subject, version)).schema,
  },
  "/subjects/*/versions/*/referencedby": { GET: reads.listReferrers },
  "/compatibility/subjects/*/versions": { POST: testCompatibility },
  "/compatibility/subjects/*/versions/*": { POST: testCompatibility },
  "/config": CONFIG,
  "/config/*": CONFIG,
  "/mode": MODE,
  "/mode/*": MODE,
  "/contexts": { GET: () => ["."] },
};

const PATTERNS = Object.entries(ROUTES).map(([path, route]) => ({
  pattern: new RegExp(`^${path.replaceAll("*", "([^/]+)")}/?$`),
  route,
}));

/** Calls the handler for `path`, which must not include a query string. */
export function dispatch(call: Call, method: string, path: string): unknown {
  for (const { pattern, route } of PATTERNS) {
    const match = pattern.exec(path);
    if (match === null) continue;
    const handler = Object.hasOwn(route, method) ? route[method] : undefined;
    if (handler !== undefined) return handler(call, ...match.slice(1).map(decodeSegment));
    throw registryError("wrongMethod", `This path supports only ${Object.keys(route).join(", ")}`);
  }
  throw registryError("noRoute", "HTTP 404 Not Found");
}

function decodeSegment(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    throw registryError(
      "malformed",
      "The path contains invalid percent-encoding: write a literal % as %25",
    );
  }
}
