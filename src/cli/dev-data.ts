/** The data directory of `proglog dev`, which outlives a run unless `--temporary` is set. */
import { existsSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import * as path from "node:path";
import { misconfigured, ProglogError } from "#base";
import { directoryError } from "#storage/log";
import { notice } from "./output/notice.ts";
import type { Context } from "./run.ts";
import { devName } from "./serve-cluster.ts";

/** The same directory as that of `npm start`. */
export const DEV_DATA_DIR = "./proglog-data";
const OWNER_ONLY = 0o700;

/**
 * Runs servers in `DEV_DATA_DIR`. That directory is usually inside the user's project, so it gets a `.gitignore` of its
 * own. The user has not chosen it, so an error about it names the alternatives.
 */
export async function inDevDataDir(serve: () => Promise<void>): Promise<void> {
  try {
    await createIgnored(path.resolve(DEV_DATA_DIR));
    await serve();
  } catch (cause) {
    if (!(cause instanceof ProglogError) || cause.details["directory"] === undefined) throw cause;
    const message = `${cause.message}. To use another directory, add --temporary or --data-dir`;
    throw new ProglogError(cause.code, message, { cause, details: cause.details });
  }
}

async function createIgnored(directory: string): Promise<void> {
  try {
    await mkdir(directory, { recursive: true, mode: OWNER_ONLY });
    await writeFile(path.join(directory, ".gitignore"), "*\n", { flag: "wx" });
  } catch (error) {
    // An existing `.gitignore` stays. If a file has the name of the directory, the server reports that.
    if ((error as NodeJS.ErrnoException).code !== "EEXIST") throw directoryError(directory, error);
  }
}

/**
 * Compares `--replicas` with the data of earlier runs. A single server uses the directory itself, and the servers of a
 * cluster each use a subdirectory, so the two have separate data. Throws if `count` servers are no majority of the
 * stored cluster, because they would wait for a leader forever.
 */
export function checkStoredServers(context: Context, dataDir: string, count: number): void {
  const hasData = (name: string): boolean => existsSync(path.join(dataDir, name, "meta.json"));
  let storedCount = 0;
  while (hasData(devName(storedCount))) storedCount++;
  const cluster = `a cluster of ${storedCount} servers`;
  if (count > 1 && 2 * count <= storedCount) {
    throw misconfigured(
      `${dataDir} contains the data of ${cluster}, of which ${count} cannot elect a leader: set --replicas ${storedCount}, or use another directory`,
    );
  }
  if (count === 1 ? storedCount === 0 : !hasData("")) return;
  const owner = count === 1 ? cluster : "a single server";
  const remedy = count === 1 ? `set --replicas ${storedCount}` : "remove --replicas";
  notice(
    context,
    `${dataDir} contains the data of ${owner}, which this run does not use; to use it, ${remedy}`,
  );
}
