import assert from "node:assert/strict";
import { HttpLog } from "../../../../src/clients/browser/index.ts";
import { connect } from "../../../../src/clients/node/index.ts";
import { avro, RegistryApi } from "../../../schemas/registry-api.ts";
import { until } from "../../../support/until.ts";
import type { ClusterProcesses } from "../../support/cluster.ts";
import type { Part, Scene } from "./feature.ts";

export function earlySchemas({ cluster }: Scene): Part {
  return {
    async afterUpgrade(at, rest) {
      if (rest.length > 0) await assertSchemasRefused(cluster, at);
    },
  };
}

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

/** A server of 0.3.0 returns the stored bytes over gRPC, and refuses the parameter over HTTP. */
export async function assertNothingDecoded(address: string): Promise<void> {
  await using client = connect(address);
  const value = "\0\0\0\0\x01\x02";
  const { offset } = await client.produce({ value });
  await using records = client.records({ from: offset, decode: true });
  assert.equal((await records.next()).value?.text(), value);
  const read = new HttpLog(`http://${address}`, {}).read(offset, { decode: true });
  await assert.rejects(read, /unknown query parameter "decode"/);
}
