import { isTest, resolveImport, type Source } from "../support/sources.ts";

/** The allowed imports: each folder of src/, with the folders that it may import. */
export const LAYERS: Readonly<Record<string, readonly string[]>> = {
  base: [],
  compression: ["base"],
  methods: ["base"],
  api: ["base", "methods"],
  log: ["base", "compression"],
  embedded: ["base", "compression", "log"],
  archive: ["base", "compression", "log"],
  raft: ["base"],
  gossip: ["base"],
  auth: ["base"],
  telemetry: ["base"],
  replica: ["base", "log", "raft"],
  membership: ["base", "gossip"],
  transport: ["base", "raft", "gossip"],
  service: ["base", "compression", "methods", "api"],
  http: ["base", "compression", "methods", "api", "service"],
  grpc: ["base", "methods", "api", "service", "http"],
  groups: ["base"],
  coordinator: ["base", "service", "groups"],
  "group-admin": ["base", "service", "groups", "coordinator"],
  dispatch: ["base"],
  consumers: ["base", "compression", "service", "dispatch"],
  kafka: ["base", "service", "groups", "coordinator"],
  "client-core": ["base", "methods"],
  client: ["base", "compression", "methods", "api", "auth", "client-core"],
  agent: [
    "base",
    "compression",
    "methods",
    "api",
    "log",
    "archive",
    "raft",
    "gossip",
    "auth",
    "telemetry",
    "replica",
    "membership",
    "transport",
    "service",
    "http",
    "grpc",
    "groups",
    "coordinator",
    "group-admin",
    "dispatch",
    "consumers",
    "kafka",
  ],
  browser: ["base", "methods", "client-core"],
  console: ["base", "browser"],
  testing: ["base", "agent", "client"],
  cli: ["base", "compression", "api", "auth", "agent", "client", "log", "embedded", "archive"],
};

/** The same for the simulator in sim/. */
export const SIM_MAY_IMPORT: readonly string[] = [
  "base",
  "log",
  "archive",
  "raft",
  "gossip",
  "groups",
  "dispatch",
  "consumers",
  "coordinator",
  "kafka",
  "replica",
  "membership",
  "transport",
  "api",
  "client-core",
];

/**
 * Files that the simulator imports directly instead of through index.ts. It uses only the parts of
 * these folders below sockets and files.
 */
export const SIM_ENTERS: ReadonlySet<string> = new Set([
  "src/agent/archive/loss.ts",
  "src/agent/cluster/cluster.ts",
  "src/agent/commit-log.ts",
  "src/agent/data-log.ts",
  "src/agent/cluster/forwarding.ts",
  "src/agent/dependencies.ts",
  "src/agent/work/work-router.ts",
  "src/archive/packs/row.ts",
  "src/archive/testing/memory-store.ts",
  "src/kafka/api.ts",
  "src/kafka/messages/index.ts",
  "src/kafka/request-memory.ts",
  "src/kafka/wire.ts",
  "src/service/consume.ts",
  "src/service/memory/meter.ts",
  "src/service/tails/page.ts",
  "src/service/tails/stream.ts",
  "src/service/tails/tails.ts",
  "src/service/targets.ts",
]);

/** Folders that web pages load. */
const FOR_BROWSERS: ReadonlySet<string> = new Set([
  "base",
  "methods",
  "client-core",
  "browser",
  "console",
]);

/** The layer of a file: `log` for `src/log/log.ts`, `sim` for `sim/run.ts`. */
export function layerOf(path: string): string {
  const parts = path.split("/");
  return (parts[0] === "src" ? parts[1] : parts[0]) ?? "";
}

/**
 * Imports that violate the table or bypass a folder's index.ts. Tests may import anything,
 * and a `limits.ts` passes on those of lower folders.
 */
export function findLayerViolations(sources: readonly Source[]): string[] {
  return sources.filter((source) => !isTest(source.path)).flatMap(violationsOf);
}

function violationsOf(source: Source): string[] {
  const layer = layerOf(source.path);
  const allowed = layer === "sim" ? SIM_MAY_IMPORT : LAYERS[layer];
  if (allowed === undefined) return [`${source.path}: "${layer}" is not a layer`];
  return source.imports.flatMap((specifier) => {
    const target = resolveImport(source, specifier);
    if (target === undefined) {
      const pure = FOR_BROWSERS.has(layer) && specifier.startsWith("node:");
      return pure
        ? [`${source.path}: ${layer} must have no node: import, but has "${specifier}"`]
        : [];
    }
    const other = layerOf(target);
    if (other === layer || (layer === "sim" && SIM_ENTERS.has(target))) return [];
    if (!target.startsWith("src/") || !allowed.includes(other)) {
      return [`${source.path}: "${layer}" may not import "${other}"`];
    }
    const passesLimits = [source.path, target].every((path) => path.endsWith("/limits.ts"));
    return passesLimits || target === `src/${other}/index.ts`
      ? []
      : [`${source.path}: "${other}" is imported through its index.ts, not "${specifier}"`];
  });
}

/** Import cycles, including types. Each is a list of its files in order. */
export function findCycles(sources: readonly Source[]): string[] {
  const byPath = new Map(sources.map((source) => [source.path, source]));
  const done = new Set<string>();
  const cycles: string[] = [];
  const visit = (path: string, trail: readonly string[]): void => {
    const at = trail.indexOf(path);
    if (at >= 0) cycles.push([...trail.slice(at), path].join(" → "));
    const source = byPath.get(path);
    if (at >= 0 || done.has(path) || source === undefined) return;
    for (const specifier of source.imports) {
      const target = resolveImport(source, specifier);
      if (target !== undefined) visit(target, [...trail, path]);
    }
    done.add(path);
  };
  for (const source of sources) visit(source.path, []);
  return cycles;
}
