import { createRequire } from "node:module";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

/** Returns a function that imports the packages installed in `folder`. */
export function loaderIn(folder) {
  const require = createRequire(join(folder, "package.json"));
  return (name) => import(pathToFileURL(require.resolve(name)).href);
}
