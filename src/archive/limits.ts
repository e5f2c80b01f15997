export * from "../log/limits.ts";
