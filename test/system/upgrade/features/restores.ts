/** This version restores the archive that the leaders of both versions have written. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { runProgram } from "../../../support/program.ts";
import { AgentProcess } from "../../support/agent.ts";
import { untilArchivedAt } from "../../support/archived.ts";
import { PRESENT } from "../upgrade.ts";
import type { Part, Scene } from "./feature.ts";

export function restores({ cluster, folder, archive, compare }: Scene): Part {
  return {
    async atEnd() {
      await untilArchivedAt(cluster.addresses[await cluster.leader()] ?? assert.fail());
      const dataDir = join(folder, "restored");
      runProgram(process.execPath, [PRESENT.main, "restore", archive, "--data-dir", dataDir]);
      await using server = new AgentProcess({ dataDir });
      await compare(await server.ready);
    },
  };
}
