import { experimental } from "@grpc/grpc-js";

/**
 * The registries of the `@grpc/grpc-js` that an application imports. The bundle has a copy of its
 * own, and `scripts/bundle.mjs` leaves only the import of this file as it is.
 */
export const installedRegistries: typeof experimental = experimental;
