/** Failing system calls, and kills during system calls, with strace. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync, statfsSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../src/clients/node/index.ts";
import { hasDurableOverwrites } from "../../../src/storage/log/disk/real-disk.ts";
import { makeFolder } from "../../support/program.ts";
import { skipUnless } from "../../support/require.ts";
import { AgentProcess } from "../support/agent.ts";
import { Journal } from "../support/journal.ts";
import { httpWriter, streamWriter, unaryWriter } from "../support/writers.ts";
import { EngineRun } from "./engine-run.ts";

const needsStrace = skipUnless(canTrace(), "the program strace, and the permission to trace");
/** strace counts calls per thread, so the log must use a single one. */
const ONE_THREAD = { UV_THREADPOOL_SIZE: "1" };

/** In a container, strace may lack the permission to trace. */
function canTrace(): boolean {
  try {
    execFileSync("strace", ["-f", "-o", "/dev/null", "true"], { stdio: "ignore" });
    return true;
  } catch {
    return false;
  }
}

/**
 * Changes the result of a program's n-th call of one kind. With `paths`, only calls for these files
 * count.
 */
function under(call: string, outcome: string, paths: readonly string[] = []): string[] {
  const trace = ["-e", `trace=${call}`, "-e", `inject=${call}:${outcome}`];
  // The calls for Node's compile cache would count too.
  const unset = ["-E", "NODE_COMPILE_CACHE"];
  return [
    "strace",
    "-f",
    "-o",
    "/dev/null",
    ...unset,
    ...trace,
    ...paths.flatMap((path) => ["-P", path]),
  ];
}

for (const [call, nth] of [
  ["fdatasync", "12"],
  // Under load, most groups are written with O_DSYNC, and later fdatasyncs take seconds to come.
  ["fdatasync", "16"],
  ["pwrite64", "60"],
  ["pwrite64", "40+"],
] as const) {
  const name = `${call} number ${nth} of a server fails: it exits with 74, and the next start has all acknowledged records`;
  test(name, needsStrace, async (t) => {
    const dataDir = join(makeFolder(t), "data");
    const journal = new Journal();
    {
      const log = join(dataDir, "logs", "default");
      const files = ["raft.state", `${"1".padStart(20, "0")}.log`].map((name) => join(log, name));
      const failing = under(call, `error=EIO:when=${nth}`, files);
      await using server = new AgentProcess({ dataDir, under: failing, env: ONE_THREAD });
      const address = await server.ready;
      const ended = new AbortController();
      const { signal } = ended;
      const writers = [unaryWriter, unaryWriter, httpWriter, streamWriter].map((write, i) =>
        write({ address, journal, signal, name: String(i) }),
      );
      assert.equal(await server.ended, 74, server.stderr);
      ended.abort();
      await Promise.all(writers);
      assert.match(server.stderr, /EIO/);
    }
    await using server = new AgentProcess({ dataDir });
    await using client = connect(await server.ready);
    await journal.compare(client, "all");
    const { offset } = await client.produce({ value: Buffer.from("the next") });
    assert.equal(offset, journal.count, "no offset is assigned twice");
    server.signal("SIGTERM");
    assert.equal(await server.ended, 0, server.stderr);
    t.diagnostic(`${journal.acknowledged} records acknowledged before, 0 lost`);
  });
}

test(
  "each acknowledgement follows an fdatasync, or a write with O_DSYNC",
  needsStrace,
  async (t) => {
    const folder = makeFolder(t);
    const run = new EngineRun(join(folder, "data"));
    const trace = join(folder, "trace");
    // With -z, a call is printed in one line when it has succeeded.
    const traced = ["-f", "-z", "-y", "-o", trace, "-e", "trace=openat,pwrite64,fdatasync,write"];
    const groups = 300;
    const options = { writers: 1, groups, segmentBytesMax: 100_000, under: ["strace", ...traced] };
    assert.equal(await run.start(options).ended, 0);
    const withDsync = new Set<string>();
    const unsynced = new Set<string>();
    let acknowledgements = 0;
    let overwrites = 0;
    let isWritten = false;
    for (const line of readFileSync(trace, "utf8").split("\n")) {
      const [, opened] = /openat\(.* = (\d+)</.exec(line) ?? [];
      const [, call, descriptor = "", path = ""] = /(\w+)\((\d+)<([^>]*\.log)>/.exec(line) ?? [];
      if (opened !== undefined) {
        if (line.includes("O_DSYNC")) withDsync.add(opened);
        else withDsync.delete(opened);
      } else if (call === "pwrite64") {
        isWritten = true;
        if (withDsync.has(descriptor)) overwrites += 1;
        else unsynced.add(path);
      } else if (call === "fdatasync") {
        unsynced.delete(path);
      } else if (/write\(1<.*"ack /.test(line)) {
        assert.deepEqual({ isWritten, unsynced: [...unsynced] }, { isWritten: true, unsynced: [] });
        isWritten = false;
        acknowledgements += 1;
      }
    }
    assert.equal(acknowledgements, groups);
    assert.equal(overwrites > 0, hasDurableOverwrites(process.platform, statfsSync(folder).type));
    await run.verify("all");
    t.diagnostic(`${overwrites} of ${groups} groups were written with O_DSYNC`);
  },
);

test("a file system that cannot fsync directories is supported", needsStrace, async (t) => {
  // The log uses fdatasync for files, so fsync is called for directories only.
  const refusing = under("fsync", "error=EINVAL");
  const flags = ["--segment-bytes", "4KiB"];
  await using server = new AgentProcess({
    ...{ dataDir: join(makeFolder(t), "data"), under: refusing, flags },
  });
  await using client = connect(await server.ready);
  for (let n = 0; n < 10; n++) await client.produce({ value: Buffer.alloc(1000) });
  await server.says(/"event":"log.directory-not-synced"/);
  server.signal("SIGTERM");
  assert.equal(await server.ended, 0, server.stderr);
});

/** Enough appends for several segments. */
const APPENDS = { writers: 2, groups: 6, segmentBytesMax: 1500, env: ONE_THREAD } as const;

test(
  "a start whose fdatasync fails exits with 74, and the next one succeeds",
  needsStrace,
  async (t) => {
    const run = new EngineRun(join(makeFolder(t), "data"));
    // The first start also fsyncs `spare-space`, whose failure does not concern the log.
    assert.equal(await run.start(APPENDS).ended, 0);
    for (let nth = 1; nth <= 9; nth += 2) {
      const failing = under("fdatasync", `error=EIO:when=${nth}`);
      const child = run.start({ ...APPENDS, under: failing });
      assert.equal(await child.ended, 74);
    }
    await run.verify("all");
  },
);

/**
 * The calls at which the server is killed: the n-th, 2n-th … of each kind. Node uses some of them
 * to load its modules.
 */
const KILLS: readonly (readonly [call: string, step: number])[] = [
  ["fdatasync", 3],
  ["pwrite64", 4],
  ["fsync", 2],
  ["rename", 1],
  ["openat", 17],
  ["ftruncate", 1],
];
const CALLS_MAX = 400;

test(
  "killed at system calls throughout a run: no acknowledged record is lost",
  needsStrace,
  async (t) => {
    const run = new EngineRun(join(makeFolder(t), "data"));
    let kills = 0;
    for (const [call, step] of KILLS) {
      for (let nth = 1; nth <= CALLS_MAX; nth += step) {
        const child = run.start({ ...APPENDS, under: under(call, `signal=SIGKILL:when=${nth}`) });
        const how = await child.ended;
        await run.verify();
        if (how === 0) break;
        assert.equal(how, "SIGKILL", `${call} number ${nth}`);
        kills++;
      }
    }
    await run.verify("all");
    t.diagnostic(`${kills} kill points, ${run.acknowledged} records acknowledged, 0 lost`);
    assert.ok(kills > 30, `${kills} kills`);
  },
);
