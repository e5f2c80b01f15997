/**
 * A full btrfs, which needs free space to overwrite a file: the server keeps running, can restart,
 * and recovers.
 */
import assert from "node:assert/strict";
import { readFileSync, rmSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { ProglogError } from "../../../src/base/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { commandExists, skipUnless } from "../../support/require.ts";
import { AgentProcess } from "../support/agent.ts";
import { canMount, fill, mountFor, run } from "../support/mounts.ts";

const IMAGE_BYTES = 300 << 20;
const hasBtrfs =
  canMount() &&
  commandExists("mkfs.btrfs") &&
  /\bbtrfs$/m.test(readFileSync("/proc/filesystems", "utf8"));

test(
  "a server on a full btrfs continues to serve reads, can restart, and accepts appends again",
  skipUnless(hasBtrfs, "root that may mount, mkfs.btrfs, and btrfs in the kernel"),
  async (t) => {
    const image = join(makeFolder(t), "image");
    writeFileSync(image, "");
    truncateSync(image, IMAGE_BYTES);
    run("mkfs.btrfs", "-q", image);
    const mounted = mountFor(t, "-o", "loop", image);
    const options = { dataDir: join(mounted, "data"), flags: ["--segment-bytes", "1MiB"] };
    const once = { retry: { attemptsMax: 1, delayMsMin: 1, delayMsMax: 1 } };
    const value = Buffer.from("kept");
    let ballast = "";
    for (const signal of ["SIGKILL", "SIGTERM", "SIGKILL"] as const) {
      await using server = new AgentProcess(options);
      await using client = connect(await server.ready, once);
      if (ballast === "") {
        await client.produce({ value });
        ballast = fill(mounted, 0);
        run("sync", "-f", mounted);
      }
      // Several times, because each append that does not fit starts a new term, which is written to
      // raft.state.
      for (let n = 0; n < 3; n++) {
        const refused = client.produce({ value: Buffer.alloc(300_000) });
        await assert.rejects(refused, { code: "RESOURCE_EXHAUSTED" });
      }
      for await (const record of client.records({ from: 0 })) {
        assert.deepEqual(Buffer.from(record.value ?? []), value);
      }
      server.signal(signal);
      assert.equal(await server.ended, signal === "SIGTERM" ? 0 : signal, server.stderr);
    }
    rmSync(ballast);
    // btrfs frees the space of a deleted file at its next commit, which can be 30 seconds later.
    run("sync", "-f", mounted);
    await using server = new AgentProcess(options);
    await using client = connect(await server.ready, once);
    for (let n = 0; n < 200; n++) {
      const code = await client.produce({ value }).then(
        () => undefined,
        (error: unknown) => ProglogError.from(error).code,
      );
      if (code === undefined) return;
      assert.equal(code, "RESOURCE_EXHAUSTED");
      // The server checks the free space once a second.
      await sleep(50);
    }
    assert.fail("appends do not resume");
  },
);
