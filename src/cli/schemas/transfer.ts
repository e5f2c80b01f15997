/** Copies a registry's subjects. Schema ids are preserved, because stored records refer to them. */
import { isDeepStrictEqual } from "node:util";
import { ifUnregistered, invalid, ProglogError, type SchemaVersion, versionsPath } from "#base";
import type { OperatorContext } from "../operator.ts";
import { notice } from "../output/notice.ts";
import { namesInWords } from "../output/words.ts";
import type { Context } from "../run.ts";
import { about, ownRegistry, type Registry } from "./registry.ts";

type VersionLine = SchemaVersion & { readonly deleted?: boolean };

/** A subject's configuration, or without `subject`, the registry's global configuration. */
interface ConfigLine {
  readonly subject?: string;
  readonly config: object;
}

export type ExportLine = VersionLine | ConfigLine;

/**
 * Exports subject by subject, because not every registry has `/schemas`. Includes deleted versions, because records may
 * still use them.
 */
export async function* exportOf(registry: Registry): AsyncGenerator<ExportLine, void, undefined> {
  yield { config: await registry("/config") };
  for (const subject of await registry<string[]>("/subjects?deleted=true")) {
    const path = versionsPath(subject);
    const all = await registry<number[]>(`${path}?deleted=true`);
    const live = new Set(await registry<number[]>(path).catch(ifUnregistered));
    for (const version of all) {
      const found = await registry<SchemaVersion>(`${path}/${version}?deleted=true`);
      yield { ...found, deleted: !live.has(version) };
    }
    const config = await registry<object>(pathOf("config", subject)).catch(ifUnregistered);
    if (config !== undefined) yield { subject, config };
  }
}

/** Parses and validates the whole export up front, so that a damaged file is rejected before anything is imported. */
export function parseExport(text: string): ExportLine[] {
  return text.split("\n").flatMap((json, index) => {
    if (json.trim() === "") return [];
    try {
      const line = JSON.parse(json) as Partial<VersionLine & ConfigLine>;
      const { subject, schema, id, version, references = [] } = line;
      const isVersion =
        [subject, schema, ...references.map((each) => each.subject)].every(
          (each) => typeof each === "string",
        ) && [id, version].every(isId);
      if ("config" in line ? line.config instanceof Object : isVersion) return line as ExportLine;
    } catch {
      // The line is not a JSON object.
    }
    throw invalid(`line ${index + 1} is not valid proglog schema export output`);
  });
}

/** Whether `value` fits in a signed 32-bit integer, which registry clients use for schema ids and versions. */
function isId(value: unknown): boolean {
  return typeof value === "number" && value === (value | 0);
}

/**
 * Drops the subjects outside Confluent's default schema context, such as `:.staging:orders-value`. Each context assigns
 * schema ids independently, so their ids would collide with current or future ids of the default context.
 */
export function inDefaultContext(context: Context, lines: readonly ExportLine[]): ExportLine[] {
  const contextOf = ({ subject = "" }: ExportLine): string | undefined =>
    /^:(\.[^:]+):/.exec(subject)?.[1];
  const others = new Set(lines.flatMap((line) => contextOf(line) ?? []));
  if (others.size > 0) {
    const names = namesInWords([...others]);
    notice(
      context,
      `skipping subjects in other contexts (${names}), because each context has its own ids: use --all-contexts to include them`,
    );
  }
  return lines.filter((line) => contextOf(line) === undefined);
}

export interface Imported {
  readonly versions: number;
  /** The number of versions, deletions and configurations that were skipped. A warning was printed for each. */
  readonly rejected: number;
}

/**
 * Imports an export into the cluster's schema registry. Items that the registry rejects as invalid are skipped with a
 * warning. Any other error aborts the import, which is safe to run again.
 */
export async function importLines(
  context: OperatorContext,
  lines: readonly ExportLine[],
): Promise<Imported> {
  const registry = ownRegistry(context);
  const versions = referencedFirst(
    lines.filter((line): line is VersionLine => !("config" in line)),
  );
  checkIds(versions);
  const maxId = versions.reduce((max, { id }) => Math.max(max, id), 0);
  const modesBefore = new Map<string, { readonly mode: string } | undefined>();
  const rejected = new Set<string>();
  const attempt = async (what: string, work: () => Promise<unknown>): Promise<void> => {
    try {
      await work();
    } catch (caught) {
      const error = about(what, caught);
      if (error.code !== "INVALID_ARGUMENT") throw error;
      rejected.add(what);
      notice(context, `skipped ${error.message}`);
    }
  };
  const add = async (line: VersionLine): Promise<void> => {
    // Do not resolve a reference to a skipped version: this registry may have a different schema under that version.
    const missing = line.references?.map(nameOf).find((name) => rejected.has(name));
    if (missing !== undefined) throw invalid(`it refers to ${missing}, which was skipped`);
    const mode = pathOf("mode", line.subject);
    if (!modesBefore.has(mode)) {
      const before = await registry<{ mode: string }>(mode).catch(ifUnregistered);
      // Save the subject's mode, to restore it after the import. If the mode is already `IMPORT`, an earlier import was
      // killed before it could clean up, so treat the mode as unset.
      modesBefore.set(mode, before?.mode === "IMPORT" ? undefined : before);
      await registry(`${mode}?force=true`, "PUT", { mode: "IMPORT", maxId });
    }
    await registry(versionsPath(line.subject), "POST", line);
  };
  try {
    for (const line of versions) await attempt(nameOf(line), () => add(line));
    const imported = versions.filter((line) => !rejected.has(nameOf(line)));
    for (const line of imported.filter(({ deleted }) => deleted === true).reverse()) {
      const path = `${versionsPath(line.subject)}/${line.version}`;
      await attempt(`the deletion of ${nameOf(line)}`, () =>
        registry(path, "DELETE").catch(unlessDeleted),
      );
    }
    // A subject for which no version was imported keeps its existing configuration.
    const skipped = new Set<string | undefined>(versions.map(({ subject }) => subject));
    for (const { subject } of imported) skipped.delete(subject);
    const kept = lines.filter(({ subject }) => !skipped.has(subject));
    for (const [subject, config] of await configsFor(context, kept)) {
      await attempt(`the configuration of ${subject ?? "the registry"}`, () =>
        registry(pathOf("config", subject), "PUT", config),
      );
    }
    return { versions: imported.length, rejected: rejected.size };
  } finally {
    // Restore the modes even after Ctrl-C, because producers cannot register schemas in the mode `IMPORT`.
    const lasting = ownRegistry({ ...context, signal: new AbortController().signal });
    for (const [path, before] of modesBefore) {
      await lasting(path, before === undefined ? "DELETE" : "PUT", before).catch(ifUnregistered);
    }
  }
}

/**
 * Rejects an input with different schemas under one id. The registry would keep the first permanently, and it may be
 * the wrong one.
 */
function checkIds(versions: readonly VersionLine[]): void {
  const firstById = new Map<number, VersionLine>();
  for (const line of versions) {
    const first = firstById.get(line.id) ?? line;
    firstById.set(line.id, first);
    if (first.schema === line.schema) continue;
    const problem = `${nameOf(first)} and ${nameOf(line)} have different schemas with the same id ${line.id}`;
    throw invalid(`nothing was imported, because ${problem}: import only one registry or context`);
  }
}

/**
 * The configurations to import, keyed by subject, or by undefined for the global one. If the target registry has
 * subjects that are not in the import, changing its global configuration would affect them too. In that case, the
 * source's global configuration is applied to each imported subject instead.
 */
async function configsFor(
  context: OperatorContext,
  lines: readonly ExportLine[],
): Promise<Map<string | undefined, object>> {
  const registry = ownRegistry(context);
  const configs = new Map(
    lines.filter((line) => "config" in line).map(({ subject, config }) => [subject, config]),
  );
  const imported = new Set(lines.flatMap(({ subject }) => subject ?? []));
  if ((await registry<string[]>("/subjects")).every((each) => imported.has(each))) return configs;
  const global = configs.get(undefined);
  configs.delete(undefined);
  const inForce = await registry<object>("/config");
  if (isDeepStrictEqual({ ...inForce, ...global }, inForce)) return configs;
  notice(
    context,
    "this registry already contains other subjects, so the source's global compatibility level is applied only to the imported subjects",
  );
  for (const subject of imported) configs.set(subject, { ...global, ...configs.get(subject) });
  return configs;
}

function unlessDeleted(caught: unknown): void {
  if (ProglogError.from(caught).details["error_code"] !== "40406") throw caught;
}

function referencedFirst(versions: readonly VersionLine[]): VersionLine[] {
  const byName = new Map(versions.map((line) => [nameOf(line), line]));
  const left = new Set(versions);
  const ordered: VersionLine[] = [];
  const add = (line: VersionLine | undefined): void => {
    if (line === undefined || !left.delete(line)) return;
    for (const reference of line.references ?? []) add(byName.get(nameOf(reference)));
    ordered.push(line);
  };
  versions.forEach(add);
  return ordered;
}

export function nameOf({ subject, version }: Pick<SchemaVersion, "subject" | "version">): string {
  return `version ${version} of ${subject}`;
}

export function pathOf(setting: "config" | "mode", subject: string | undefined): string {
  return subject === undefined ? `/${setting}` : `/${setting}/${encodeURIComponent(subject)}`;
}
