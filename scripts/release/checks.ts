/** The conditions of a release. Each function returns a sentence for each one that is not met. */
import { readFileSync } from "node:fs";
import { join } from "node:path";

import { manifest, root } from "../layout.mjs";
import { git } from "./programs.ts";

const { version } = manifest;
const { npmScope, imageRegistry } = manifest.release;
const isDevelopment = version.endsWith("-dev");

export const TAG = `v${version}`;

/** A page that installs from npm names no tarball, so this pattern may have no match. */
const TARBALL = /proglog-(\d\S*)\.tgz/g;

/** The files that repeat the version of `package.json`. */
const VERSION_PLACES = [
  ["package-lock.json", /"name": "proglog",\s+"version": "(.+)"/g],
  ["README.md", TARBALL],
  ["docs/client.md", TARBALL],
  ["deploy/systemd/README.md", TARBALL],
  ["deploy/README.md", /(?:VERSION=|proglog:)(\d\S*)/g],
  ["deploy/gke/README.md", /proglog:(\d\S*)/g],
  ["deploy/metacontroller/decoratorcontroller.yaml", /proglog:(\d\S*)/g],
  ["deploy/Dockerfile", /VERSION=(\S+)/g],
  ["deploy/helm/proglog/Chart.yaml", /^(?:version: |appVersion: ")([^"\s]+)/gm],
] as const;

function read(name: string): string {
  return readFileSync(join(root, name), "utf8");
}

export function findVersionFaults(): string[] {
  if (!/^\d+\.\d+\.\d+(-dev)?$/.test(version)) {
    return [`package.json has the version ${version}: write it as 1.2.3 or 1.2.3-dev`];
  }
  return VERSION_PLACES.flatMap(([name, pattern]) => {
    const named = new Set(Array.from(read(name).matchAll(pattern), ([, each]) => each));
    if (named.size === 0 && pattern === TARBALL) return [];
    if (named.size === 1 && named.has(version)) return [];
    return [`${name} names ${[...named].join(" and ") || "no version"}: change it to ${version}`];
  });
}

/** The newest section with entries must be that of this version, and the version must be the highest. */
export function findChangelogFaults(): string[] {
  const sections = read("CHANGELOG.md")
    .split(/^(?=## )/m)
    .slice(1)
    .map((text) => ({ heading: text.split(/\r?\n/, 1).join(), hasEntries: /^- /m.test(text) }))
    .filter(({ heading, hasEntries }) => hasEntries || heading !== "## [Unreleased]");
  const [newest, previous] = sections;
  const wanted = isDevelopment ? "## [Unreleased]" : `## [${version}] - YYYY-MM-DD`;
  if (newest?.heading.replace(/\d{4}-\d\d-\d\d$/, "YYYY-MM-DD") !== wanted || !newest.hasEntries) {
    return [`CHANGELOG.md does not describe ${version}: put the newest entries under "${wanted}"`];
  }
  const [before = "0.0.0"] = /\d+\.\d+\.\d+/.exec(previous?.heading ?? "") ?? [];
  if (version.replace("-dev", "").localeCompare(before, "en", { numeric: true }) > 0) return [];
  return [`CHANGELOG.md already has ${before}: choose a higher version than that`];
}

export function findSettingFaults(): string[] {
  return unmet([
    [
      /^(@[a-z\d][a-z\d._-]*)?$/.test(npmScope),
      `release.npmScope in package.json is "${npmScope}": write it as @example`,
    ],
    [
      /^([a-z\d][a-z\d-]*(\.[a-z\d-]+)+(:\d+)?(\/[a-z\d._-]+)*)?$/.test(imageRegistry),
      `release.imageRegistry in package.json is "${imageRegistry}": write it as ghcr.io/example`,
    ],
  ]);
}

/** What prevents publishing, but not a dry run. */
export function findObstacles(step: "tag" | "upload"): string[] {
  const isTagged = git("tag", "--list", TAG, "--points-at", "HEAD") === TAG;
  return unmet([
    [npmScope !== "", "the name proglog is taken on npm: set release.npmScope in package.json"],
    [imageRegistry !== "", "the image has no registry: set release.imageRegistry in package.json"],
    [!isDevelopment, `${version} is a development version: remove "-dev"`],
    [git("status", "--porcelain") === "", "the checkout has changes: commit them"],
    step === "tag"
      ? [
          isTagged || git("tag", "--list", TAG) === "",
          `the tag ${TAG} exists on another commit: choose a higher version`,
        ]
      : [isTagged, `this commit does not have the tag ${TAG}: check out that tag`],
  ]);
}

function unmet(conditions: readonly (readonly [isMet: boolean, advice: string])[]): string[] {
  return conditions.filter(([isMet]) => !isMet).map(([, advice]) => advice);
}
