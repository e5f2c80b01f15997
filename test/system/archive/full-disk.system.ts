import assert from "node:assert/strict";
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { startTestServer } from "../../../src/clients/test-server/index.ts";
import { skipUnless } from "../../support/require.ts";
import { runCli, succeeds } from "../../support/server.ts";
import { canMount, fill, mountTmpfs } from "../support/mounts.ts";

const MiB = 1024 * 1024;

test(
  "backup and restore name a full disk, and succeed when it has room",
  skipUnless(canMount(), "the permission to mount"),
  async (t) => {
    await using server = await startTestServer();
    const client = server.client();
    for (let count = 0; count < 4; count++) {
      await client.produce({ value: Buffer.alloc(MiB / 2, count) });
    }
    const env = { PROGLOG_ADDRESS: server.address };
    const disk = mountTmpfs(t, 16 * MiB);
    const backup = join(disk, "backup");
    const dataDir = join(disk, "data");
    const failsWhileFull = async (
      args: string[],
      check: () => Promise<void> | void,
    ): Promise<void> => {
      const ballast = fill(disk, MiB);
      const { code, stderr } = await runCli(args, { env });
      assert.match(stderr, /disk.* is full/);
      assert.equal(code, 1);
      rmSync(ballast);
      await check();
      await succeeds(args, env);
    };
    await failsWhileFull(["backup", join(disk, "a.tar")], () =>
      assert.deepEqual(readdirSync(disk), []),
    );
    await failsWhileFull(["backup", backup], () =>
      assert.doesNotMatch(readdirSync(backup).join(), /partial/),
    );
    await failsWhileFull(["restore", backup, "--data-dir", dataDir], () =>
      assert.rejects(
        startTestServer({ dataDir }).then((started) => started.close()),
        /restore/,
      ),
    );
  },
);
