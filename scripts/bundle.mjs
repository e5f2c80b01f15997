/**
 * Adds what programs get from `import` and `require` of the package to the compiled files:
 *
 *     node scripts/bundle.mjs dist
 *
 *     bundle/proglog.js          all entry points for Node as CommonJS; each is run at its first use
 *     bundle/<entry>/index.js    for `require`
 *     bundle/<entry>/index.mjs   for `import`, with the same classes
 *     bundle/**.d.ts             the declarations again, where TypeScript takes them for CommonJS
 *
 * docs/architecture.md gives the reasons.
 */
import * as fs from "node:fs";
import { createRequire } from "node:module";
import * as path from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "esbuild";

const ENTRIES = ["client", "embedded", "agent", "testing"];

/** The first two set timers, and the third is an ES module. Other dependencies are loaded as installed. */
const BUNDLED = ["@grpc/grpc-js", "@opentelemetry/sdk-trace", "zstddec"];

const root = path.dirname(path.dirname(fileURLToPath(import.meta.url)));
const dist = path.resolve(process.argv[2]);
const out = path.join(dist, "bundle");
const main = path.join(out, "proglog.js");
const { dependencies } = JSON.parse(fs.readFileSync(path.join(root, "package.json"), "utf8"));

const REAL_TIMERS = path.join(root, "src", "testing", "real-timers.ts");
const INSTALLED_GRPC = path.join(root, "src", "client", "connection", "installed-grpc.ts");
const fromRealTimers = `from ${JSON.stringify(REAL_TIMERS)}`;
const TIMERS = "setTimeout, setInterval, setImmediate, clearTimeout, clearInterval, clearImmediate";

/** Modules that exist only in the bundle. */
const GENERATED = {
  entries: ENTRIES.map((name) => `exports.${name} = () => require("./src/${name}/index.ts");`).join(
    "\n",
  ),
  globals: `
    export { ${TIMERS}, queueMicrotask, Date } ${fromRealTimers};
    export { now as "Date.now", monotonicNow as "performance.now" } ${fromRealTimers};
    export { nextTick as "process.nextTick" } ${fromRealTimers};`,
  // An application's own bundler may leave no `__filename`, and the client does not need it.
  location: `
    import { pathToFileURL } from "node:url";
    const url = typeof __filename === "string" ? pathToFileURL(__filename).href : undefined;
    export { url as "import.meta.url" };`,
  // grpc-js loads this only for services that proglog does not have.
  "@grpc/proto-loader": "export {};",
  "node:timers": `export { ${TIMERS} } ${fromRealTimers};`,
  "node:timers/promises": `export { delay as setTimeout, nextTurn as setImmediate } ${fromRealTimers};`,
};

const redirect = {
  name: "redirect",
  setup(plugin) {
    plugin.onResolve({ filter: /^[^./]/ }, ({ path: name, importer }) => {
      if (importer === REAL_TIMERS || importer === INSTALLED_GRPC) return { external: true };
      return Object.hasOwn(GENERATED, name) ? { path: name, namespace: "generated" } : undefined;
    });
    plugin.onLoad({ filter: /./, namespace: "generated" }, ({ path: name }) => ({
      contents: GENERATED[name],
      resolveDir: root,
    }));
  },
};

function write(file, text) {
  fs.mkdirSync(path.dirname(file), { recursive: true });
  fs.writeFileSync(file, text);
}

/** The licences of the packages whose code is in the bundle. */
function licences({ inputs }) {
  const folders = Object.keys(inputs).flatMap(
    (file) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(file) ?? [],
  );
  const texts = [...new Set(folders)].sort().map((folder) => {
    const read = (name) => fs.readFileSync(path.join(root, folder, name), "utf8");
    const { name, version } = JSON.parse(read("package.json"));
    return `${name} ${version}\n\n${read("LICENSE")}`;
  });
  return texts.join(`\n${"-".repeat(80)}\n\n`);
}

function writeEntry(name, exported) {
  const names = Object.keys(exported);
  // The bundler renames a class if another module has one of the same name.
  const renamed = names
    .filter((each) => typeof exported[each] === "function" && exported[each].name !== each)
    .map((each) => `Object.defineProperty(entry.${each}, "name", { value: "${each}" });\n`);
  // Plain properties, unlike the bundler's getters, can be replaced by `jest.spyOn`.
  const assigned = names.map((each) => `exports.${each} = entry.${each};\n`);
  write(
    path.join(out, name, "index.js"),
    `"use strict";\nconst entry = require("../proglog.js").${name}();\n` +
      `Object.defineProperty(exports, "__esModule", { value: true });\n` +
      [...renamed, ...assigned].join(""),
  );
  write(path.join(out, name, "index.mjs"), `export { ${names.join(", ")} } from "./index.js";\n`);
}

const common = { absWorkingDir: root, bundle: true, format: "cjs", logLevel: "warning" };
const { metafile } = await build({
  ...common,
  entryPoints: ["entries"],
  outfile: main,
  platform: "node",
  target: "node20.19",
  mainFields: ["module", "main"],
  external: [...Object.keys(dependencies).filter((name) => !BUNDLED.includes(name))],
  inject: ["globals", "location"],
  plugins: [redirect],
  // Jest rejects `import()` unless Node is started with a flag.
  supported: { "dynamic-import": false },
  metafile: true,
});
// On its own, because an application's bundler for web pages must find none of Node's modules.
await build({
  ...common,
  entryPoints: ["src/browser/index.ts"],
  outfile: path.join(out, "browser", "index.js"),
  target: "es2023",
});

write(path.join(out, "package.json"), '{ "type": "commonjs" }\n');
write(path.join(out, "LICENSES.txt"), licences(metafile));
const bundle = createRequire(import.meta.url)(main);
for (const name of ENTRIES) writeEntry(name, bundle[name]());
// A test server that fake timers can stop has no use, so this path leads to the bundle too.
write(path.join(dist, "testing", "index.js"), 'export * from "../bundle/testing/index.mjs";\n');

for (const file of fs.readdirSync(dist, { recursive: true })) {
  const [folder] = file.split(path.sep);
  if (!file.endsWith(".d.ts") || folder === "bundle" || folder === "cli") continue;
  write(path.join(out, file), fs.readFileSync(path.join(dist, file)));
}
