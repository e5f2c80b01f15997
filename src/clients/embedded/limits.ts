export * from "../../storage/log/limits.ts";
