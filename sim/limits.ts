/** The limits of several folders under one name. */
export * from "../src/replica/limits.ts";
