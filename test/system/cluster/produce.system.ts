import assert from "node:assert/strict";
import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { connect } from "../../../src/clients/node/index.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { installRelease } from "../upgrade/upgrade.ts";
import { produceThroughFailovers } from "./produce-failovers.ts";

const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-produce-")));
after(() => rmSync(folder, { recursive: true, force: true, maxRetries: 3 }));

test("produce() stores each record once when the leader freezes or crashes", async () => {
  await produceThroughFailovers(join(folder, "failovers"), { kills: 1, freezes: 1 });
});

for (const release of ["0.1.0", "0.5.0"] as const) {
  test(`produce() continues after a downgrade to ${release}`, async () => {
    const { main } = installRelease(join(folder, release), release);
    await using cluster = await ClusterProcesses.start({
      folder: join(folder, `data-${release}`),
      count: 1,
    });
    const options = { retry: { attemptsMax: 100 } };
    await using earlier = connect(cluster.addresses.join(","), options);
    await using later = connect(cluster.addresses.join(","), options);
    const record = { value: "order" };
    await Promise.all([earlier.produce(record), earlier.produce(record)]);
    await cluster.end(0, "SIGTERM");
    cluster.install(0, main);
    await cluster.run(0);
    for (const client of [earlier, later]) {
      await client.produce(record);
      await Promise.all([client.produce(record), client.produce(record)]);
    }
    assert.equal((await later.offsets()).next, 8);
  });
}
