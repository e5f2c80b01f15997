/** `npm run release`. RELEASING.md describes how to prepare a release. */
import { relative } from "node:path";

import { manifest, packageName, root } from "../layout.mjs";
import { buildArtifacts, buildBundle } from "./artifacts.ts";
import { findAuditFaults, IMAGE_LOCKFILE } from "./audit.ts";
import {
  findChangelogFaults,
  findObstacles,
  findSettingFaults,
  findVersionFaults,
  TAG,
} from "./checks.ts";
import { ReleaseError } from "./programs.ts";
import { isPublished, pushTag, upload } from "./publish.ts";

const USAGE = `usage: npm run release -- OPTION

Checks the changelog and the version, builds the package, its SBOM and the chart into release/,
and audits the SBOM and the image's packages.

  --dry-run  only check and build
  --push     push the branch with a new tag, which starts the workflow that publishes
  --upload   publish the tag that is checked out, as the workflow does`;

function say(text: string): void {
  process.stdout.write(`${text}\n`);
}

function listOf(sentences: readonly string[]): string {
  return sentences.map((each) => `\n- ${each}`).join("");
}

function release(args: readonly string[]): void {
  // Without the `--` before it, npm takes the flag for itself, and only sets this variable.
  const isDryRun = args.includes("--dry-run") || process.env["npm_config_dry_run"] === "true";
  // npm also swallows a mistyped flag, so no arguments must not mean "publish".
  const isKnown = args.every((each) => ["--dry-run", "--push", "--upload"].includes(each));
  if (!isKnown || (args.length === 0 && !isDryRun)) throw new ReleaseError(USAGE);
  const step = args.includes("--upload") ? "upload" : "tag";
  const title = `${packageName} ${manifest.version}`;

  const obstacles = findObstacles(step);
  const faults = [...findVersionFaults(), ...findChangelogFaults(), ...findSettingFaults()];
  if (!isDryRun) faults.push(...obstacles);
  if (faults.length > 0) throw new ReleaseError(`cannot release ${title}:${listOf(faults)}`);
  // A second upload would replace the image of a finished release.
  if (step === "upload" && !isDryRun && isPublished()) {
    say(`${title} is already published from this commit.`);
    return;
  }

  obstacles.push(...[buildBundle(), IMAGE_LOCKFILE].flatMap(findAuditFaults));
  if (!isDryRun && obstacles.length > 0) {
    throw new ReleaseError(`cannot release ${title}:${listOf(obstacles)}`);
  }

  const artifacts = buildArtifacts();
  const { tarball, sbom, chart } = artifacts;
  say(`Built ${title}:${listOf([tarball, sbom, chart].map((file) => relative(root, file)))}`);
  if (isDryRun) {
    say("This was a dry run, so nothing is published.");
    if (obstacles.length > 0) say(`Before you publish:${listOf(obstacles)}`);
  } else if (step === "upload") {
    upload(artifacts);
    say(`Published ${title}.`);
  } else {
    pushTag();
    say(`Pushed ${TAG}. On GitHub, the workflow "release" now tests and publishes it.`);
  }
}

try {
  release(process.argv.slice(2));
} catch (error) {
  if (!(error instanceof ReleaseError)) throw error;
  process.stderr.write(`${error.message}\n`);
  process.exitCode = 1;
}
