/** Each step adds to a backup with the release's command. At the end, this version continues it. */
import { join } from "node:path";
import { AgentProcess } from "../../support/agent.ts";
import { commandOf, PRESENT } from "../upgrade.ts";
import type { Version } from "../upgrade.ts";
import type { Part, Scene } from "./feature.ts";

export function backups({ cluster, released, folder, compare }: Scene): Part {
  const backup = join(folder, "backup");
  const backUp = (version: Version): Promise<string> =>
    commandOf(version, "backup", backup, "--address", cluster.addresses.join(","));
  return {
    step: () => backUp(released),
    async afterRollback() {
      for (const version of [released, PRESENT]) {
        await backUp(version);
        const dataDir = join(folder, `from-backup-${version.release ?? "present"}`);
        await commandOf(version, "restore", backup, "--data-dir", dataDir);
        await using server = new AgentProcess({ dataDir, main: version.main });
        await compare(await server.ready);
      }
    },
  };
}
