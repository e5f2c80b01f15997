/** Copies the subjects of a registry with their ids, which stored records contain. */
import { isDeepStrictEqual } from "node:util";
import { ifUnregistered, invalid, ProglogError, type SchemaVersion, versionsPath } from "#base";
import type { OperatorContext } from "../operator.ts";
import { notice } from "../output/notice.ts";
import { about, ownRegistry, type Registry } from "./registry.ts";

type VersionLine = SchemaVersion & { readonly deleted?: boolean };

/** Without a subject, it is that of the whole registry. */
interface ConfigLine {
  readonly subject?: string;
  readonly config: object;
}

export type ExportLine = VersionLine | ConfigLine;

/** It goes by subjects, because not every registry has `/schemas`. Records may still use deleted versions. */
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

/** Checks all lines, so that a damaged file changes nothing. */
export function parseExport(text: string): ExportLine[] {
  return text.split("\n").flatMap((json, index) => {
    if (json.trim() === "") return [];
    try {
      const line = JSON.parse(json) as Partial<VersionLine & ConfigLine>;
      const { subject, schema, id, version, references = [] } = line;
      const isVersion =
        [subject, schema, ...references.map((each) => each.subject)].every(
          (each) => typeof each === "string",
        ) && [id, version].every(Number.isInteger);
      if ("config" in line ? line.config instanceof Object : isVersion) return line as ExportLine;
    } catch {
      // The line is not a JSON object.
    }
    throw invalid(`line ${index + 1} is not a line of proglog schema export`);
  });
}

/** Resolves with the number of versions. After a failure, the same import can be repeated. */
export async function importLines(
  context: OperatorContext,
  lines: readonly ExportLine[],
): Promise<number> {
  const registry = ownRegistry(context);
  const versions = referencedFirst(
    lines.filter((line): line is VersionLine => !("config" in line)),
  );
  const modesBefore = new Map<string, { readonly mode: string } | undefined>();
  try {
    for (const line of versions) {
      const mode = pathOf("mode", line.subject);
      if (!modesBefore.has(mode)) {
        const before = await registry<{ mode: string }>(mode).catch(ifUnregistered);
        // An import that was killed has left its mode behind.
        modesBefore.set(mode, before?.mode === "IMPORT" ? undefined : before);
        await registry(`${mode}?force=true`, "PUT", { mode: "IMPORT" });
      }
      await registry(versionsPath(line.subject), "POST", line).catch((caught: unknown) => {
        throw about(nameOf(line), caught);
      });
    }
    for (const { subject, version, deleted } of versions.toReversed()) {
      if (deleted === true)
        await registry(`${versionsPath(subject)}/${version}`, "DELETE").catch(unlessDeleted);
    }
    for (const [subject, config] of await configsFor(context, lines)) {
      await registry(pathOf("config", subject), "PUT", config).catch((caught: unknown) => {
        throw about(`the configuration of ${subject ?? "the registry"}`, caught);
      });
    }
  } finally {
    // Also after Ctrl-C: producers cannot register in this mode.
    const lasting = ownRegistry({ ...context, signal: new AbortController().signal });
    for (const [path, before] of modesBefore) {
      await lasting(path, before === undefined ? "DELETE" : "PUT", before).catch(ifUnregistered);
    }
  }
  return versions.length;
}

/**
 * The configurations to set, by subject. If the registry has other subjects, their rules must not change, so the
 * global configuration of the source goes to each imported subject instead.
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
    "this registry has other subjects, so the global compatibility level of the source is set only for the imported ones",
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

function pathOf(setting: "config" | "mode", subject: string | undefined): string {
  return subject === undefined ? `/${setting}` : `/${setting}/${encodeURIComponent(subject)}`;
}
