export * from "../../base/limits.ts";
