import { directoryState } from "#storage/log";
import type { AgentConfig } from "../config/settings.ts";
import { checkNewCluster, hasUnreadablePacks, prepareJoin } from "./join.ts";
import { nameRestored, restoreForStart } from "./restore.ts";
import type { StartOptions } from "./restore.ts";

/**
 * Fills an empty data directory from the archive if the settings require it, and stores the server and cluster names in
 * a restored directory. `waitsIfNew` is true if a server with an empty directory will wait for other servers, rather
 * than create a cluster on its own.
 */
export async function prepareDirectory(
  config: AgentConfig,
  store: StartOptions["store"] | undefined,
  waitsIfNew: boolean,
  options: Omit<StartOptions, "store">,
): Promise<void> {
  const state = await directoryState(config.dataDir, options.disk);
  const mayFill = store !== undefined && (state === "none" || state === "incomplete");
  const restores = mayFill && config.archiveRestore;
  if (restores) await restoreForStart(config, { store, ...options });
  const tiers = mayFill && !restores && config.localBytes > 0;
  const waits = mayFill && !restores && waitsIfNew;
  const joins = waits && (tiers || (await hasUnreadablePacks({ store, ...options })));
  if (tiers && !joins && state === "none") await checkNewCluster({ store, ...options });
  const isPrepared =
    joins && (await prepareJoin(config, { store, ...options }, state === "incomplete"));
  if (restores || isPrepared || state === "unnamed") await nameRestored(config, options);
}
