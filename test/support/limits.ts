/** The limits of several folders under one name. */
export * from "../../src/agent/limits.ts";
export * from "../../src/compression/limits.ts";
export * from "../../src/grpc/limits.ts";
export * from "../../src/http/limits.ts";
