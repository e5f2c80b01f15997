import { createRequire } from "node:module";
import type * as Grpc from "@grpc/grpc-js";

const require = createRequire(import.meta.url);

/**
 * The `@grpc/grpc-js` that the application has installed, if any; without `loads`, only if it is
 * loaded already. The bundle has a copy of its own, and `scripts/bundle.mjs` leaves only the
 * imports of this file as they are.
 */
export function installedGrpc({ loads }: { readonly loads: boolean }): typeof Grpc | undefined {
  try {
    if (!loads && !(require.resolve("@grpc/grpc-js") in require.cache)) return undefined;
    return require("@grpc/grpc-js") as typeof Grpc;
  } catch {
    // Any error counts as "not installed", because Node, test runners and bundlers each report a missing package
    // differently.
    return undefined;
  }
}
