/**
 * Lets Node run the sources: `node --import ./scripts/typescript.mjs FILE.ts`.
 *
 * Node 24 strips types itself. Compared with tsx, that halves the load time, and the code runs
 * faster because no wrapper names each closure. Older versions lack type stripping or `using`.
 */
import module from "node:module";
import { setFlagsFromString } from "node:v8";

const major = Number.parseInt(process.versions.node, 10);

// Tests and simulations have large heaps, and allocate many buffers. By default, V8 marks the whole heap after every
// 64 MB of buffers, which takes a fifth of their CPU time or more. Other versions lack this flag, or do not need it.
if (major === 24) {
  setFlagsFromString("--external-memory-accounted-in-global-limit");
  setFlagsFromString("--heap-growing-percent=200");
}

if (major >= 24) module.enableCompileCache();
else await import("tsx");
