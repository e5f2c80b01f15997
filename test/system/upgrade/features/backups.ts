/** Each step adds to a backup, with the release's command until the last server is upgraded. */
import { join } from "node:path";
import { AgentProcess } from "../../support/agent.ts";
import { commandOf, PRESENT } from "../upgrade.ts";
import type { Version } from "../upgrade.ts";
import type { Part, Scene } from "./feature.ts";

export function backups({ cluster, released, folder, compare }: Scene): Part {
  const backup = join(folder, "backup");
  const backUp = (version: Version): Promise<string> =>
    commandOf(version, "backup", backup, "--address", cluster.addresses.join(","));
  const restore = async (version: Version, name: string): Promise<void> => {
    await backUp(version);
    const dataDir = join(folder, name);
    await commandOf(version, "restore", backup, "--data-dir", dataDir);
    await using server = new AgentProcess({ dataDir, main: version.main });
    await compare(await server.ready);
  };
  let installed = released;
  return {
    step: () => backUp(installed),
    async afterReturn(_, rest) {
      if (rest.length === 1) await restore(released, "backup-after-rollback");
    },
    afterUpgrade(_, rest) {
      if (rest.length === 0) installed = PRESENT;
      return Promise.resolve();
    },
    atEnd: () => restore(PRESENT, "backup-after-upgrade"),
  };
}
