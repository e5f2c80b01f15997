/**
 * Only gRPC's reflection needs the descriptors, so the bundle loads this file lazily. Access its exports only inside
 * functions, or it is loaded at startup.
 */
export { FILE_DESCRIPTORS } from "./messages/gen/descriptors.ts";
