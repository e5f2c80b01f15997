/** What the scripts of the build share. */
import * as fs from "node:fs";
import * as path from "node:path";

export const root = path.dirname(import.meta.dirname);
export const manifest = JSON.parse(fs.readFileSync(path.join(root, "package.json"), "utf8"));

const { npmScope } = manifest.release;
/** The name under which users install the package. */
export const packageName = npmScope === "" ? manifest.name : `${npmScope}/proglog`;

/** The entry points: the folder in `src/`, and the folder in `dist/`. */
export const ENTRIES = {
  "clients/node": "client",
  "clients/embedded": "log",
  "clients/embedded-server": "agent",
  "clients/browser": "browser",
  "clients/test-server": "testing",
};

export function write(file, text) {
  fs.mkdirSync(path.dirname(file), { recursive: true });
  fs.writeFileSync(file, text);
}
