/**
 * Only gRPC's reflection needs the descriptors, so the bundle loads this file at its first use: use its
 * values only inside of functions.
 */
export { FILE_DESCRIPTORS } from "./messages/gen/descriptors.ts";
