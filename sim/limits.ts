/** The limits of several folders under one name. */
export * from "../src/cluster/replica/limits.ts";
