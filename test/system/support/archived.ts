import assert from "node:assert/strict";
import type { Tiering } from "../../../src/base/index.ts";
import { ClusterClient } from "../../../src/clients/node/index.ts";
import { until } from "../kafka/tools/until.ts";

/** Resolves when the leader at this address has archived all committed entries. */
export async function untilArchivedAt(address: string): Promise<void> {
  await until("the archive has everything", async () => {
    const answer = await fetch(`http://${address}/v1/status`);
    const { archive } = (await answer.json()) as { archive: { lag_ms: number | null } };
    return archive.lag_ms === 0 ? archive : undefined;
  });
}

/** The figures of the server at this address, which must have `local-bytes`. */
export async function tieringAt(address: string): Promise<Tiering> {
  await using operator = new ClusterClient(`ipv4:${address}`);
  return (await operator.ask("GetServerStatus", {})).disk.tiering ?? assert.fail();
}
