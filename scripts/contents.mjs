/** The packages whose code is in the bundle: their licences, and the bill of materials. */
import * as fs from "node:fs";
import * as path from "node:path";
import { manifest, packageName, root } from "./layout.mjs";

const LEGAL_FILE = /^(licen[sc]e|notice|copyrightnotice)/i;
const PACKAGE_FOLDER = /^.*node_modules\/(?:@[^/]+\/)?[^/]+/;
const COPYRIGHT_HEADER = /^\/\/ Copyright.*\n(?:\/\/.*\n)*/;

function read(...parts) {
  return fs.readFileSync(path.resolve(root, ...parts), "utf8");
}

function purlOf({ name, version }) {
  return `pkg:npm/${name.replace("@", "%40")}@${version}`;
}

/** The packages that esbuild has copied code from, each with its `folder` and the copied `files`. */
export function bundledPackages(metafiles) {
  const files = metafiles
    .flatMap(({ outputs }) => Object.values(outputs))
    .flatMap(({ inputs }) => Object.keys(inputs).filter((file) => inputs[file].bytesInOutput > 0));
  const byPurl = new Map();
  for (const folder of new Set(files.flatMap((file) => PACKAGE_FOLDER.exec(file) ?? []))) {
    const { name, version, license } = JSON.parse(read(folder, "package.json"));
    const own = files.filter((file) => file.startsWith(`${folder}/`));
    byPurl.set(purlOf({ name, version }), { name, version, license, folder, files: own });
  }
  return [...byPurl.keys()].sort().map((purl) => byPurl.get(purl));
}

/** The licence files of a package, or else the notices at the top of its code. */
function licenceOf({ name, folder, files }) {
  const legal = fs.readdirSync(path.resolve(root, folder)).filter((file) => LEGAL_FILE.test(file));
  const texts =
    legal.length > 0
      ? legal.map((file) => read(folder, file))
      : files.flatMap((file) => COPYRIGHT_HEADER.exec(read(file)) ?? []);
  if (texts.length === 0) throw new Error(`${name} has no licence text, so it cannot be bundled`);
  return [...new Set(texts)].join("\n");
}

/** Each text once, after the packages that have it. */
export function licences(packages) {
  const namesByText = new Map();
  for (const each of packages) {
    const text = licenceOf(each);
    namesByText.set(text, [...(namesByText.get(text) ?? []), `${each.name} ${each.version}`]);
  }
  const sections = [...namesByText].map(([text, names]) => `${names.join("\n")}\n\n${text}`);
  return sections.join(`\n${"-".repeat(80)}\n\n`);
}

function componentOf(type, each) {
  const { name, version, license } = each;
  const purl = purlOf(each);
  return { "bom-ref": purl, type, name, version, purl, licenses: [{ expression: license }] };
}

/** The bill of materials in CycloneDX. */
export function sbom(packages) {
  const components = packages.map((each) => componentOf("library", each));
  const own = { ...manifest, name: packageName };
  const document = {
    bomFormat: "CycloneDX",
    specVersion: "1.5",
    version: 1,
    metadata: { component: componentOf("application", own) },
    components,
    dependencies: [{ ref: purlOf(own), dependsOn: components.map(({ purl }) => purl) }],
  };
  return `${JSON.stringify(document, undefined, 2)}\n`;
}
