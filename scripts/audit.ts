/** `npm run audit -- [FILE...]` audits SBOMs and lockfiles, by default those of the current build and its image. */
import { buildBundle } from "./release/artifacts.ts";
import { findAuditFaults, IMAGE_LOCKFILE } from "./release/audit.ts";

const given = process.argv.slice(2);
for (const file of given.length > 0 ? given : [buildBundle(), IMAGE_LOCKFILE]) {
  const faults = findAuditFaults(file);
  if (faults.length === 0) {
    process.stdout.write(`No known vulnerabilities in ${file}.\n`);
  } else {
    process.stderr.write(`${faults.join("\n")}\n`);
    process.exitCode = 1;
  }
}
