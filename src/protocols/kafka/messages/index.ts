/** The messages of the Kafka protocol that this server supports, by the names of their APIs. */
export * from "./apis.ts";
export * from "./fetch.ts";
export * from "./groups.ts";
export * from "./header.ts";
export * from "./metadata.ts";
export * from "./modern-groups.ts";
export * from "./offsets.ts";
export * from "./produce.ts";
export * from "./reassignments.ts";
export * from "./sasl.ts";
export * from "./tools.ts";
export * from "./topics.ts";
export * from "./transactions.ts";
export * from "./versions.ts";
