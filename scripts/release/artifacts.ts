/**
 * Builds the files of a release. The checkout keeps the name `proglog`, which its pages and tests
 * use. The package is made from a copy that has the published name.
 */
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { isScalar, parseDocument } from "yaml";

import { manifest, packageName, root } from "../layout.mjs";
import { shortenManual } from "../packed-manual.mjs";
import { git, helm, npm, ReleaseError, run } from "./programs.ts";

export const OUTPUT: string = join(root, "release");
const COPY = join(OUTPUT, "package");
const CHART = join(COPY, "deploy", "helm", "proglog");

const { version } = manifest;
const { imageRegistry } = manifest.release;
export const IMAGE = `${imageRegistry}/proglog`;

/** Where "proglog" means the package, and not the product, the command or the chart. */
const PACKAGE_MENTION = new RegExp(
  [
    /(?<=\b(?:from |import |import\(|require\()["'])proglog(?=["'/])/,
    /(?<=["'`])proglog(?=\/(?:agent|browser|log|testing)["'`])/,
    // The main entry point, in "`connect` of `proglog`" and in a table of all entry points.
    /(?<=\bof `)proglog(?=`)|(?<=\n\| `)proglog(?=`.*\n\| `proglog\/)/,
    /(?<=\bnpx |\bnode_modules\/)proglog\b/,
  ]
    .map(({ source }) => source)
    .join("|"),
  "g",
);

export interface Artifacts {
  readonly tarball: string;
  readonly sbom: string;
  readonly chart: string;
}

/** Brings `dist/` up to date, and returns the path of its SBOM. */
export function buildBundle(): string {
  run(process.execPath, [join("scripts", "setup.mjs"), "--build"]);
  return join(root, "dist", "bundle", "sbom.cdx.json");
}

/** Packages the output of `buildBundle`. */
export function buildArtifacts(): Artifacts {
  rmSync(OUTPUT, { recursive: true, force: true });
  copyPackage();
  shortenManual(COPY);
  writeManifest();
  if (packageName !== manifest.name) renamePackage();
  if (imageRegistry !== "") setDefaultImage();

  const packed = npm(["pack", "--silent", "--pack-destination", OUTPUT], { cwd: COPY });
  const sbom = join(OUTPUT, `proglog-${version}.cdx.json`);
  cpSync(join(COPY, "dist", "bundle", "sbom.cdx.json"), sbom);
  // Without a scope, the chart's file has the same name as that of the package.
  const charts = join(OUTPUT, "charts");
  mkdirSync(charts);
  helm(["package", CHART, "--destination", charts]);
  rmSync(COPY, { recursive: true });
  return { tarball: join(OUTPUT, packed), sbom, chart: join(charts, `proglog-${version}.tgz`) };
}

/** Copies only the build and tracked files. An example that was run leaves data and keys in its folder. */
function copyPackage(): void {
  const listed = manifest.files.filter((entry) => !entry.startsWith("!"));
  const tracked = git("ls-files", "-z", "README.md", "LICENSE", ...listed).split("\0");
  for (const name of ["dist", ...tracked.filter((each) => each !== "")]) {
    cpSync(join(root, name), join(COPY, name), { recursive: true });
  }
}

function writeManifest(): void {
  const { GITHUB_SERVER_URL: server, GITHUB_REPOSITORY: repository } = process.env;
  const published = {
    ...manifest,
    name: packageName,
    // A rerun recognizes its own release by this field. npm does not add it to a tarball.
    gitHead: git("rev-parse", "HEAD"),
    // npm rejects provenance unless the package names the repository that built it.
    ...(repository !== undefined && {
      repository: { type: "git", url: `git+${server}/${repository}.git` },
    }),
    // These apply only to a checkout.
    scripts: undefined,
    devDependencies: undefined,
    overrides: undefined,
    release: undefined,
  };
  writeFileSync(join(COPY, "package.json"), `${JSON.stringify(published, undefined, 2)}\n`);
}

/** Changes the pages, the examples and the comments of the types. The build has named the console's examples. */
function renamePackage(): void {
  for (const name of readdirSync(COPY, { recursive: true, encoding: "utf8" })) {
    if (!/\.(md|[cm]?[jt]s|json|html)$/.test(name)) continue;
    const text = readFileSync(join(COPY, name), "utf8")
      .replaceAll(PACKAGE_MENTION, packageName)
      .replace('"proglog": "file:../.."', `"${packageName}": "${version}"`);
    writeFileSync(join(COPY, name), text);
  }
}

function setDefaultImage(): void {
  const file = join(CHART, "values.yaml");
  const values = parseDocument(readFileSync(file, "utf8"));
  const image = values.get("image", true) as { commentBefore?: string } | undefined;
  const repository = values.getIn(["image", "repository"], true);
  if (image === undefined || !isScalar(repository)) {
    throw new ReleaseError("the chart's values.yaml has no image.repository");
  }
  repository.value = IMAGE;
  // The comment above the first key says that no image is published.
  delete image.commentBefore;
  writeFileSync(file, values.toString({ lineWidth: 0 }));
}
