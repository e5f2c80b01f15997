/** Both versions restore the archive that the leaders of both have written. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { runProgram } from "../../../support/program.ts";
import { AgentProcess } from "../../support/agent.ts";
import { untilArchivedAt } from "../../support/archived.ts";
import { PRESENT } from "../upgrade.ts";
import type { Part, Scene } from "./feature.ts";

export function restores({ cluster, released, folder, archive, compare }: Scene): Part {
  return {
    async afterRollback() {
      await untilArchivedAt(cluster.addresses[await cluster.leader()] ?? assert.fail());
      for (const { main, release = "present" } of [PRESENT, released]) {
        const dataDir = join(folder, `restored-${release}`);
        runProgram(process.execPath, [main, "restore", archive, "--data-dir", dataDir]);
        await using server = new AgentProcess({ dataDir, main });
        await compare(await server.ready);
      }
    },
  };
}
