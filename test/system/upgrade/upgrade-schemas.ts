import assert from "node:assert/strict";
import { avro, RegistryApi } from "../../schemas/registry-api.ts";
import { until } from "../../support/until.ts";
import type { ClusterProcesses } from "../support/cluster.ts";

/** An upgraded server stores no schema while another one is older, whichever of them leads. */
export async function assertSchemasRefused(cluster: ClusterProcesses, at: number): Promise<void> {
  const api = new RegistryApi(cluster.addresses[at] ?? "");
  // At first it may know no leader, or not the versions of the others.
  await until(async () => {
    const { id, message } = await api.ask("POST /subjects/early/versions", avro("Early"));
    assert.equal(id, undefined);
    return message.includes("upgrade all servers");
  });
}
