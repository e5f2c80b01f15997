/** `proglog log …` on a read-only data directory, such as a mounted snapshot. */
import assert from "node:assert/strict";
import { execFile, spawnSync } from "node:child_process";
import { join } from "node:path";
import { describe, test } from "node:test";
import { makeFolder } from "../../../test/support/program.ts";
import { skipUnless } from "../../../test/support/require.ts";
import { CLI, runCli } from "../../../test/support/server.ts";
import { startAgent } from "#agent";
import type { Agent } from "#agent";
import { connect } from "#clients/node";

/** Mounts a directory over itself, read-only, for one program only. */
const READ_ONLY = 'mount --bind "$0" "$0" && mount -o remount,ro,bind "$0" && exec "$@"';
const canMount =
  spawnSync("unshare", ["-rm", "sh", "-c", READ_ONLY, "/tmp", "true"], { stdio: "ignore" })
    .status === 0;

const serve = (dataDir: string): Promise<Agent> =>
  startAgent({ dataDir, rpcPort: 0, bindAddr: "127.0.0.1:0" });

interface Result {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

function runReadOnly(dataDir: string, command: string): Promise<Result> {
  const program = [process.execPath, ...CLI, "log", command, dataDir];
  const args = ["-rm", "sh", "-c", READ_ONLY, dataDir, ...program];
  return new Promise((resolve) => {
    execFile("unshare", args, (error, stdout, stderr) => {
      resolve({ code: error === null ? 0 : Number(error.code), stdout, stderr });
    });
  });
}

describe("a data directory on a read-only disk", skipUnless(canMount, "mount namespaces"), () => {
  test("log verify, dump and export read it without a lock and print a warning", async (t) => {
    const dataDir = join(makeFolder(t), "data");
    {
      await using agent = await serve(dataDir);
      await using client = connect(agent.rpcAddress);
      await client.produce({ value: Buffer.from("x") });
    }
    const expected = new Map<string, string>();
    const commands = ["verify", "dump", "export"];
    for (const command of commands) {
      expected.set(command, (await runCli(["log", command, dataDir])).stdout);
    }
    const results = commands.map(async (command) => {
      const { code, stdout, stderr } = await runReadOnly(dataDir, command);
      assert.deepEqual([code, stdout], [0, expected.get(command)], stderr);
      assert.match(stderr, /^proglog: warn log\.read-without-lock .*the directory is not writable/);
    });
    await Promise.all(results);
  });

  test("a server that has it open through another mount is detected", async (t) => {
    const dataDir = join(makeFolder(t), "data");
    await using agent = await serve(dataDir);
    const { code, stdout, stderr } = await runReadOnly(agent.dataDir, "verify");
    assert.deepEqual([code, stdout], [69, ""], stderr);
    assert.match(stderr, new RegExp(`in use by process ${process.pid}\\b`));
  });
});
