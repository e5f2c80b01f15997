/**
 * Lets Node run the sources: `node --import ./scripts/typescript.mjs FILE.ts`.
 *
 * Node 24 strips types itself. Compared with tsx, that halves the load time, and the code runs
 * faster because no wrapper names each closure. Older versions lack type stripping or `using`.
 */
import module from "node:module";

if (Number.parseInt(process.versions.node, 10) >= 24) module.enableCompileCache();
else await import("tsx");
