import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { promisify } from "node:util";
import { until } from "../../../test/support/cluster.ts";
import { credentials } from "../../../test/support/credentials.ts";
import { startGuarded } from "../../../test/support/guarded-cluster.ts";
import { cleanEnvironment, makeFolder } from "../../../test/support/program.ts";
import { CLI, runCli, succeeds } from "../../../test/support/server.ts";
import { errorReply, startMockS3 } from "../../storage/archive/testing/mock-s3.ts";
import { startTestServer } from "#clients/test-server";

const countIn = async (dataDir: string): Promise<number> =>
  (await succeeds(["log", "export", dataDir])).split("\n").length - 1;

describe("backups of a cluster", () => {
  test("a follower sends it, to a client whose line names the action", async (t) => {
    const lines = ["produce", "consume", "administer"].map((action) => `p, root, *, ${action}\n`);
    const { cluster, policyFiles } = await startGuarded(t, lines.join(""), { servers: 2 });
    const folder = makeFolder(t);
    const { authority, root } = await credentials();
    const file = (name: string, text: string): string => {
      writeFileSync(join(folder, name), text, { mode: 0o600 });
      return join(folder, name);
    };
    const follower = cluster.agents.find((agent) => agent !== cluster.leader) ?? assert.fail();
    const env = {
      PROGLOG_ADDRESS: `ipv4:${follower.rpcAddress}`,
      PROGLOG_TLS_CA_FILE: file("ca.pem", authority.cert),
      PROGLOG_TLS_CERT_FILE: file("root.pem", root.cert),
      PROGLOG_TLS_KEY_FILE: file("root-key.pem", root.key),
    };
    const backup = ["backup", join(folder, "a.tar")];
    const denied = await runCli(backup, { env });
    assert.match(denied.stderr, /root not permitted to backup.*p, CLIENT, \*, backup/);
    assert.equal(denied.code, 1);
    for (const policy of policyFiles) appendFileSync(policy, "p, root, *, backup\n");
    await cluster.leader?.commitLog.append({ value: Buffer.from("acknowledged") }, {});
    await until(async () => (await runCli(backup, { env })).code === 0, "the backup stays denied");
    await succeeds(["restore", join(folder, "a.tar"), "--data-dir", join(folder, "data")]);
    assert.equal(await countIn(join(folder, "data")), 1);
  });

  test("an HTTPS endpoint gets a request only if its authority is trusted", async (t) => {
    const { authority, server } = await credentials();
    const s3 = await startMockS3(t, server);
    s3.replyWith(errorReply(404, "NoSuchBucket"));
    const args = ["archive", "status", "s3://bucket/a"];
    const untrusted = await runCli(args, { env: s3.env });
    assert.match(untrusted.stderr, /TLS connection to .* failed: .*NODE_EXTRA_CA_CERTS/);
    assert.deepEqual([untrusted.code, s3.requests.length], [78, 0]);
    // Node reads the variable only at its start.
    const caFile = join(makeFolder(t), "ca.pem");
    writeFileSync(caFile, authority.cert);
    const env = cleanEnvironment({ ...s3.env, NODE_EXTRA_CA_CERTS: caFile });
    const trusted = promisify(execFile)(
      process.execPath,
      [...CLI, ...args, "--archive-endpoint", s3.env["AWS_ENDPOINT_URL"] ?? ""],
      { env },
    );
    await assert.rejects(trusted, { stderr: /NoSuchBucket/ });
  });

  test("a recovered and a restored cluster take the continuous archive over", async (t) => {
    const folder = makeFolder(t);
    const [archive = "", first = "", second = ""] = ["archive", "first", "second"].map((name) =>
      join(folder, name),
    );
    const append = async (dataDir: string): Promise<void> => {
      await using server = await startTestServer({ dataDir, settings: { archive } });
      await server.client().produce({ value: dataDir });
      await until(() => server.agent.archiveStatus()?.state === "archiving", "it does not archive");
    };
    await append(first);
    await succeeds(["cluster", "recover", first, "--yes"]);
    assert.match(
      await succeeds(["archive", "take-over", archive, "--data-dir", first]),
      /now belongs to cluster/,
    );
    await append(first);
    assert.match(
      await succeeds(["restore", archive, "--data-dir", second, "--take-over"]),
      / --archive /,
    );
    await append(second);
    assert.match(
      await succeeds(["archive", "status", archive]),
      /^continuous archive of the cluster /,
    );
    await succeeds(["restore", archive, "--data-dir", join(folder, "third")]);
    assert.equal(await countIn(join(folder, "third")), 3);
  });
});
