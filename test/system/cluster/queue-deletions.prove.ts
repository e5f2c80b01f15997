import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "../../../src/clients/node/index.ts";
import { deleteBusyQueues } from "../../client/queue-deletions.ts";
import { type Proof, total } from "../../prove/proof.ts";
import { ClusterProcesses } from "../support/cluster.ts";

const DELETIONS = 2_000;

export const proof: Proof = {
  name: "queue-deletions",
  title: "Deleting queues beside dying, retrying and scheduled jobs never ends the server",
  parts: 1,
  async run() {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      // With one server, no other can take over after a crash and hide it.
      await using cluster = await ClusterProcesses.start({ folder, count: 1 });
      await using client = connect(cluster.addresses.join(","), { timeoutMs: 60_000 });
      return { deletions: await deleteBusyQueues(client, DELETIONS) };
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary: (parts) => `${total(parts, "deletions")} deletions without a crash`,
};
