import { clientIdCharsMax } from "../../base/limits.ts";

/** Names of files and folders that say nothing about the program. */
const GENERIC =
  /^(index|main|server|app|start|run|cli|bundle|src|lib|bin|dist|build|out|\.bin|\.output)?$/i;

/**
 * The default client id is the name of the program: that of its script or, for a script such as
 * `billing/dist/index.js`, of the nearest folder with a telling name. It is the same for all instances and after a
 * restart, so that a quota can refer to it.
 */
export function defaultClientId(script: string = process.argv[1] ?? ""): string {
  const parts = script.replace(/\.[cm]?[jt]sx?$/, "").split(/[\\/]/);
  const name = parts.slice(-4).findLast((part) => !GENERIC.test(part)) ?? parts.at(-1);
  return (name || "node").slice(0, clientIdCharsMax);
}
