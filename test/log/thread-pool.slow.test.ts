/** The real disk and the other users of libuv's thread pool go through the scheduler. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { gzipSync } from "node:zlib";
import { openLog } from "../../src/clients/embedded/index.ts";
import { resolveHost } from "../../src/cluster/transport/port/address.ts";
import { saltedPassword } from "../../src/server/auth/users.ts";
import { fileChunks } from "../../src/storage/archive/stores/files.ts";
import { inflateWhole } from "../../src/storage/compression/inflate.ts";
import { type IoFlow, scheduled } from "../../src/threads/index.ts";
import { poolThreadsOf } from "../../src/threads/io-pool.ts";
import { twoWriteThreadsFrom } from "../../src/threads/limits.ts";
import { until } from "../support/until.ts";

const POOL_THREADS = poolThreadsOf(process.env["UV_THREADPOOL_SIZE"]);
/** The other threads are reserved for writes. */
const SCHEDULED_THREADS = POOL_THREADS - (POOL_THREADS < twoWriteThreadsFrom ? 1 : 2);

test("appends, rolls, votes and truncations complete while every other kind of call waits for a thread", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "proglog-pool-"));
  t.after(() => rmSync(directory, { recursive: true }));
  await using log = await openLog(directory, {
    segmentBytesMax: 1_000,
    tailCacheBytesMax: 0,
    freeBytesMin: 0,
  });
  const append = () => log.append([{ value: "x".repeat(600) }]);
  await log.topic("orders").append([{ value: "a book" }]);
  for (let n = 0; n < 3; n++) await append();
  await log.read(0);

  let release = (): void => undefined;
  const hanging = new Promise<void>((resolve) => (release = resolve));
  const kinds: IoFlow["kind"][] = [
    "dns",
    "compute",
    ...Array.from({ length: 1_024 }, () => "client" as const),
  ];
  t.after(release);
  let heldThreads = 0;
  const hold = (): Promise<void> => {
    heldThreads++;
    return hanging;
  };
  for (const kind of kinds) void scheduled({ kind }, hold);
  // The log's background work may still have a thread, which it would pass on to one of the calls below.
  await until(() => heldThreads >= SCHEDULED_THREADS);
  const others = {
    default: log.read(0),
    topic: log.topic("orders").read(0),
    entries: log.storage.entries.read(1, { maxBytes: 1 }),
    zlib: inflateWhole(gzipSync(randomBytes(10_000)), 10_000),
    password: saltedPassword("SCRAM-SHA-256", "secret", { salt: randomBytes(8), iterations: 1 }),
    lookup: resolveHost("localhost"),
    archive: fileChunks(
      "archive",
      join(directory, "meta.json"),
      { from: 0, to: 0 },
      undefined,
    ).next(),
  };
  const completed: string[] = [];
  const all = Object.entries(others).map(([name, call]) => call.then(() => completed.push(name)));
  try {
    for (let n = 0; n < 5; n++) await append();
    await log.storage.saveHardState({ ...log.storage.hardState, term: 2 });
    assert.equal(completed.join(), "");
    await log.storage.truncation.removeFrom(log.storage.lastIndex - 1);
    assert.ok(!completed.includes("default"));
  } finally {
    release();
  }
  await Promise.all(all);
});

test("a topic's search through the segments does not wait for the queued calls of other flows", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "proglog-pool-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const options = { segmentBytesMax: 1_000, tailCacheBytesMax: 0, freeBytesMin: 0 };
  {
    await using written = await openLog(directory, options);
    for (let n = 0; n < 40; n++) {
      await written.topic("orders").append([{ value: `${n} `.repeat(200) }]);
    }
  }
  await using log = await openLog(directory, options);

  // Once the read has finished, the remaining calls end immediately.
  let isRead = false;
  const queued = (["metadata", "background"] as const).map(async (kind) => {
    const call = async () => {
      if (!isRead) await setTimeout(1);
      return isRead;
    };
    const calls = Array.from({ length: 2_000 }, () => scheduled({ kind }, call));
    return [kind, await calls.at(-10)];
  });
  let count = 0;
  for await (const _ of log.topic("orders").records({ from: 15 })) count++;
  isRead = true;
  assert.equal(count, 25);
  assert.deepEqual(await Promise.all(queued), [
    ["metadata", true],
    ["background", true],
  ]);
});
