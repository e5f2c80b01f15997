/**
 * Audits the packages in an SBOM or a lockfile. A plain `npm audit` is not enough: users have no lockfile entries for
 * bundled packages, and our own lockfile does not tell them from development tools.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { z } from "zod";

import { root } from "../layout.mjs";
import { npm, ReleaseError } from "./programs.ts";

/** The packages that the image has besides the bundle. */
export const IMAGE_LOCKFILE: string = join(root, "deploy", "aws", "package-lock.json");

/**
 * `npm audit` succeeds in offline mode, and with a mirror that has no advisories. So every audit
 * includes this vulnerable version (GHSA-xvch-5gv4-984h), and must report it. It is never installed.
 */
const CANARY = { name: "minimist", version: "0.0.8" };

const Component = z.object({
  name: z.string().min(1),
  version: z.string().regex(/^\d+\.\d+\.\d+/),
});
type Component = z.infer<typeof Component>;
const Sbom = z.object({ components: z.array(Component).min(1) });
/** The keys are install paths, and "" is the project itself. Only an aliased package states its name. */
const Lockfile = z
  .object({ packages: z.record(z.string(), Component.partial()) })
  .transform(({ packages }): unknown => ({
    components: Object.entries(packages)
      .filter(([path]) => path !== "")
      .map(([path, { name = path.split("node_modules/").at(-1), version }]) => ({ name, version })),
  }))
  .pipe(Sbom);

const Advisory = z.object({ severity: z.string(), title: z.string(), url: z.string() });
const Vulnerability = z.object({ nodes: z.array(z.string()), via: z.array(Advisory).min(1) });
const Report = z.object({ vulnerabilities: z.record(z.string(), Vulnerability) });

/** Returns a sentence for each advisory of any severity, or one that says why the audit failed. */
export function findAuditFaults(file: string): string[] {
  try {
    const sbom = parse(Sbom.or(Lockfile), readFileSync(file, "utf8"));
    if (sbom === undefined) throw new ReleaseError("the file does not list packages with versions");
    return findAdvisories(sbom.components);
  } catch (error) {
    return [`cannot audit ${file}: ${(error as Error).message}`];
  }
}

function findAdvisories(components: readonly Component[]): string[] {
  const output = runAudit([...components, CANARY]);
  const report = parse(Report, output);
  if (report === undefined) throw new ReleaseError(`npm audit returned no report:\n${output}`);
  const vulnerabilities = Object.values(report.vulnerabilities);
  const advisoriesAt = (index: number): z.infer<typeof Advisory>[] =>
    vulnerabilities.find(({ nodes }) => nodes.includes(locationAt(index)))?.via ?? [];
  if (advisoriesAt(components.length).length === 0) {
    throw new ReleaseError(
      "npm audit missed a known vulnerability: run it online, against a registry that serves advisories",
    );
  }
  return components.flatMap(({ name, version }, index) =>
    advisoriesAt(index).map(
      ({ severity, title, url }) => `update ${name} ${version}: ${title} (${severity}, ${url})`,
    ),
  );
}

/** Packages get aliases, because the bundle can contain several versions of one. */
function aliasAt(index: number): string {
  return `component-${index}`;
}

function locationAt(index: number): string {
  return `node_modules/${aliasAt(index)}`;
}

/** Runs `npm audit` on a temporary lockfile with exactly these packages. */
function runAudit(components: readonly Component[]): string {
  const dependencies: Record<string, string> = {};
  const packages: Record<string, object> = { "": { dependencies } };
  for (const [index, component] of components.entries()) {
    dependencies[aliasAt(index)] = `npm:${component.name}@${component.version}`;
    packages[locationAt(index)] = component;
  }
  const cwd = mkdtempSync(join(tmpdir(), "proglog-audit-"));
  try {
    writeFileSync(join(cwd, "package.json"), JSON.stringify({ dependencies }));
    writeFileSync(join(cwd, "package-lock.json"), JSON.stringify({ lockfileVersion: 3, packages }));
    // At this level, npm exits with an error only if the audit itself fails.
    return npm(["audit", "--json", "--audit-level=none", "--package-lock"], { cwd });
  } finally {
    rmSync(cwd, { recursive: true });
  }
}

function parse<T>(schema: z.ZodType<T>, json: string): T | undefined {
  return schema.safeParse(JSON.parse(json)).data;
}
