import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { Lab } from "./lab.ts";

/** The lines in which any server has logged this event so far. */
export function linesWith(lab: Lab, event: string): string[] {
  return lab.places
    .map(({ name }) => join(lab.folder, `${name}.log`))
    .filter((file) => existsSync(file))
    .flatMap((file) => readFileSync(file, "latin1").split("\n"))
    .filter((line) => line.includes(`"${event}"`));
}
