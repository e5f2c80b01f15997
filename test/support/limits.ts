/** The limits of several folders under one name. */
export * from "../../src/agent/limits.ts";
export * from "../../src/storage/compression/limits.ts";
export * from "../../src/protocols/grpc/limits.ts";
export * from "../../src/protocols/http/limits.ts";
