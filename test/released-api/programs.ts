/** Compiles the programs of a release with its own declarations, and with those of this version. */
import assert from "node:assert/strict";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { root } from "../support/root.ts";
import { compile, type CompilerError, unpack } from "./project.ts";

const CONTROL = `import { connect } from "proglog";
export const wrong: number = connect().name;
`;

/**
 * Returns the errors that only this version causes. The release's own errors do not count, because its manual also has
 * fragments, and its JavaScript has no annotations.
 */
export function findBrokenPrograms(project: string, release: string): string[] {
  for (const side of ["released", "current"]) {
    const folder = join(project, side);
    unpack(release, "programs", folder);
    writeFileSync(join(folder, "control.mts"), CONTROL);
    mkdirSync(join(folder, "node_modules"));
  }
  unpack(release, "declarations", join(project, "released", "node_modules", "proglog"));
  symlinkSync(root, join(project, "current", "node_modules", "proglog"));

  // These are separate runs, because TypeScript loads a package only once if two copies have the same version.
  const released = compile(project, ["released"]);
  const current = compile(project, ["current"]);
  for (const errors of [released, current]) {
    // After a syntax error in any file, the compiler checks no types. Without the package, every type is `any`.
    const codes = errors
      .filter(({ file }) => file.endsWith("/control.mts"))
      .map(({ code }) => code);
    assert.deepEqual(codes, ["TS2322"], `the types were not checked: ${errors[0]?.text}`);
  }

  const known = new Set(released.map(placeOf));
  return current.filter((error) => !known.has(placeOf(error))).map(({ text }) => text);
}

function placeOf({ file, line, column, code }: CompilerError): string {
  return `${file.slice(file.indexOf("/"))} ${line} ${column} ${code}`;
}
