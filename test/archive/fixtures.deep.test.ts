/** Backs up the data directories of all releases, and restores the archive of each version. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { restoreDataDirectory } from "../../src/agent/archive/restore.ts";
import { offlineSettings, openDataLog } from "../../src/agent/data-log.ts";
import { startAgent } from "../../src/agent/index.ts";
import type { Agent, AgentConfig } from "../../src/agent/index.ts";
import { BASE_LEVEL } from "../../src/base/index.ts";
import { logSource, openStore, runBackup, verifyArchive } from "../../src/storage/archive/index.ts";
import type { ObjectStore } from "../../src/storage/archive/index.ts";
import { MemoryStore } from "../../src/storage/archive/testing/memory-store.ts";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import { ProducerTable } from "../../src/cluster/replica/index.ts";
import { fixturesSince } from "../fixtures/recorded.ts";
import { untilArchived } from "../support/archived-server.ts";
import { KafkaClient } from "../support/kafka-client.ts";
import { makeFolder } from "../support/program.ts";
import { mergedEndIn } from "../fixtures/level-6.ts";
import { sortedPacksIn } from "../fixtures/level-7.ts";
import {
  addFiller,
  commitOpen,
  continueClock,
  continueFeatures,
  copyOf,
  expectedOf,
  MERGED,
  mergeSegments,
  TIERED,
} from "../fixtures/releases.ts";
import { runCli } from "../support/server.ts";
import { produceStamped, storedState, withoutJobState } from "../support/stored-state.ts";
import { until } from "../support/until.ts";

/** The first half of a topic's UUID comes from the cluster id, which a restore changes. Also omits the state of jobs. */
function withoutClusterId(state: unknown): unknown {
  const json = JSON.stringify(withoutJobState(state));
  return JSON.parse(json.replaceAll(/"id":"[\da-f]{8}-[\da-f]{4}-[\da-f]{4}-/g, '"id":"'));
}

/** Schema ids jump after a restore, unless all schemas were stored by 0.4.0. */
function schemaIdsJump(release: string): boolean {
  return release !== "release-0.4.0";
}

function start(dataDir: string, settings: Partial<AgentConfig> = {}): Promise<Agent> {
  return startAgent({
    ...settings,
    dataDir,
    rpcPort: 0,
    bindAddr: "127.0.0.1:0",
    kafkaPort: "auto",
  });
}

async function startRestored(t: TestContext, store: ObjectStore): Promise<Agent> {
  const dataDir = join(makeFolder(t), "restored");
  await verifyArchive({ store });
  await restoreDataDirectory({ store, dataDir });
  return start(dataDir);
}

async function stateOf({ rpcAddress, kafkaAddress = "" }: Agent): Promise<unknown> {
  return withoutClusterId(await storedState(rpcAddress, kafkaAddress));
}

async function backUp(dataDir: string): Promise<MemoryStore> {
  const names = { nodeName: "", clusterName: "" };
  const sizes = { segmentBytes: 4_096, scrubBytesPerSecond: 0 };
  await using data = await openDataLog({ ...names, ...sizes, dataDir, fsync: "always" });
  const { log, directory } = data;
  log.setCommitIndex(log.lastIndex);
  const source = logSource(log, {
    clusterId: () => directory.meta.clusterId,
    barrier: () => Promise.resolve(),
    newState: () => new ProducerTable(),
  });
  const store = new MemoryStore();
  await runBackup({ store, source });
  return store;
}

/** The last batch of each producer is known as a repetition. */
async function assertProducers(
  { kafkaAddress = "" }: Agent,
  release = "release-0.2.0",
): Promise<void> {
  const { batches } = expectedOf(release).killed;
  using kafka = await KafkaClient.open(kafkaAddress);
  for (const batch of batches) {
    const answer = await produceStamped(kafka, batch);
    assert.deepEqual(answer, { errorCode: 0, baseOffset: batch.offset });
  }
}

test("a backup of a directory of release 0.1.0 restores whole", async (t) => {
  const dataDir = copyOf(t, "format-1", "killed");
  await using restored = await startRestored(t, await backUp(dataDir));
  await using original = await start(dataDir);
  assert.ok(restored.commitLog.highWatermark > restored.commitLog.lowestOffset);
  assert.deepEqual(await stateOf(restored), await stateOf(original));
});

test("a restore raises the log to the base level, and a backup does not", async (t) => {
  const source = copyOf(t, "format-1", "killed");
  const dataDir = join(makeFolder(t), "restored");
  await restoreDataDirectory({ store: await backUp(source), dataDir });
  const levelOf = async (directory: string): Promise<number> => {
    await using data = await openDataLog(offlineSettings(directory), { offline: true });
    return data.log.control.featureLevel;
  };
  assert.deepEqual([await levelOf(source), await levelOf(dataDir)], [0, BASE_LEVEL]);
});

test("a directory of release 0.1.0 is whole after a merge, and so is its backup", async (t) => {
  const dataDir = copyOf(t, "format-1", "killed");
  await using server = await start(dataDir, MERGED);
  const state = await stateOf(server);
  await mergeSegments(server);
  assert.deepEqual(await stateOf(server), state);
  await server.close();
  await using restored = await startRestored(t, await backUp(dataDir));
  assert.deepEqual(await stateOf(restored), state);
});

test("a backup of a directory of release 0.2.0 restores whole", async (t) => {
  const store = await backUp(copyOf(t, "release-0.2.0", "killed"));
  await using server = await startRestored(t, store);
  const { state } = expectedOf("release-0.2.0").killed;
  assert.deepEqual(await stateOf(server), withoutClusterId(state));
  await assertProducers(server);
});

test("an archive of version 1 restores whole, and its consumer and producers continue", async (t) => {
  const archive1 = copyOf(t, "archive-1");
  const archive = join(archive1, "archive");
  const packs = readdirSync(join(archive, "packs"));
  assert.ok(packs.some((name) => readFileSync(join(archive, "packs", name)).includes("person 5")));
  await using server = await startRestored(t, openStore(archive, { env: {} }));
  const expected = readFileSync(join(archive1, "expected.json"), "utf8");
  assert.deepEqual(await stateOf(server), withoutClusterId(JSON.parse(expected)));
  await assertProducers(server);
  await using client = connect(server.rpcAddress);
  const left: string[] = [];
  const consumer = client.topic("jobs").consumer("workers", { follow: false });
  await consumer.run((record) => void left.push(record.text()));
  assert.deepEqual(left.sort(), ["four", "three"]);
});

test("the archives of release-0.5.0 have merged packs", async (t) => {
  for (const name of ["archive", "tiered-archive"]) {
    assert.ok((await mergedEndIn(copyOf(t, "release-0.5.0", name))) > 0, name);
  }
});

for (const [release, firstIndex] of Object.entries({ "release-0.7.0": 19, "release-0.8.0": 101 })) {
  test(`the archives of ${release} have a sorted pack`, async (t) => {
    for (const name of ["archive", "tiered-archive"]) {
      assert.deepEqual(await sortedPacksIn(copyOf(t, release, name)), [firstIndex], name);
    }
  });
}

for (const release of fixturesSince("0.3.0")) {
  for (const source of ["archive", "backup"]) {
    test(`the ${source} of ${release} restores whole, and its open transaction is aborted`, async (t) => {
      const { killed, restored } = expectedOf(release);
      const setClock = continueClock(t, killed);
      const store =
        source === "archive"
          ? openStore(copyOf(t, release, "archive"), { env: {} })
          : await backUp(copyOf(t, release, "killed"));
      await using server = await startRestored(t, store);
      assert.deepEqual(await stateOf(server), withoutClusterId(restored));
      await assertProducers(server, release);
      await continueFeatures(server, "aborted", killed, setClock, schemaIdsJump(release));
    });
  }

  for (const end of ["committed", "aborted"] as const) {
    const way = end === "committed" ? "from its data directory" : "after taking it over";
    test(`this version continues the archive of ${release} ${way}`, async (t) => {
      const { killed } = expectedOf(release);
      const setClock = continueClock(t, killed);
      const archive = copyOf(t, release, "archive");
      await using server =
        end === "committed"
          ? await start(copyOf(t, release, "killed"), { archive })
          : await start(join(makeFolder(t), "empty"), { archive, archiveRestore: true });
      if (end === "committed") await commitOpen(server, killed);
      await using client = connect(server.rpcAddress);
      await client.topic("people").produce({ value: "after the upgrade" });
      await untilArchived(server);
      assert.equal(server.archiveStatus()?.problem, null);

      await using restored = await startRestored(t, openStore(archive, { env: {} }));
      assert.deepEqual(await stateOf(restored), await stateOf(server));
      await continueFeatures(restored, end, killed, setClock, schemaIdsJump(release));
    });
  }
}

/** A copy of the archive that is the only copy of most records. */
function tieredFixture(t: TestContext, release: string) {
  const { tiered = assert.fail(), tieredRestored } = expectedOf(release);
  const settings = { ...TIERED, archive: copyOf(t, release, "tiered-archive") };
  const restored = withoutClusterId(tieredRestored);
  return { tiered, restored, settings, setClock: continueClock(t, tiered) };
}

for (const release of ["release-0.4.0", "release-0.5.0", ...fixturesSince("0.7.0")]) {
  test(`the tiered archive of ${release} restores whole`, async (t) => {
    const { tiered, restored, settings, setClock } = tieredFixture(t, release);
    await using server = await startRestored(t, openStore(settings.archive, { env: {} }));
    assert.deepEqual(await stateOf(server), restored);
    await continueFeatures(server, "aborted", tiered, setClock, schemaIdsJump(release));
  });

  test(`a take-over of the tiered archive of ${release} leaves its records cold`, async (t) => {
    const { tiered, restored, settings, setClock } = tieredFixture(t, release);
    const dataDir = join(makeFolder(t), "restored");
    const restore = ["restore", settings.archive, "--take-over", "--force", "--data-dir", dataDir];
    const { code, stderr } = await runCli(restore);
    assert.equal(code, 0, stderr);
    await using server = await start(dataDir, settings);
    assert.deepEqual(await stateOf(server), restored);
    assert.ok(server.replica.log.tiering.status.fetches > 0);
    await using client = connect(server.rpcAddress);
    await client.eraseKey("people", "0");
    assert.equal((await client.topic("people").read(0)).value, null);
    await continueFeatures(server, "aborted", tiered, setClock, schemaIdsJump(release));
  });

  test(`a new server joins from the tiered archive of ${release}, and continues as the leader`, async (t) => {
    const { tiered, settings, setClock } = tieredFixture(t, release);
    await using first = await start(copyOf(t, release, "tiered"), settings);
    const joining = { ...settings, nodeName: "b", startJoinAddrs: [first.gossipAddress] };
    await using second = await start(join(makeFolder(t), "empty"), joining);
    await until(() => first.replica.status.configuration.voters.length === 2);
    await using operator = new ClusterClient(first.rpcAddress);
    await operator.ask("TransferLeadership", { to: "b" });
    await until(() => second.replica.isLeading);
    await second.replica.readBarrier();
    assert.deepEqual(await stateOf(second), withoutClusterId(tiered.state));
    assert.ok(second.replica.log.tiering.status.fetches > 0);
    await commitOpen(second, tiered);
    await continueFeatures(second, "committed", tiered, setClock);
  });
}

for (const [release, directory, name] of [
  ["release-0.3.0", "killed", "archive"],
  ["release-0.4.0", "killed", "archive"],
  ["release-0.4.0", "tiered", "tiered-archive"],
] as const) {
  test(`the packs of the ${name} of ${release} are merged, and restore whole`, async (t) => {
    const expected = expectedOf(release)[directory] ?? assert.fail();
    const setClock = continueClock(t, expected);
    const archive = copyOf(t, release, name);
    const localBytes = directory === "tiered" ? 8 * MERGED.segmentBytes : 0;
    const settings = {
      ...MERGED,
      archive,
      localBytes,
      archiveInterval: 10,
      archiveRetention: 1_000,
    };
    const folder = join(archive, "packs");
    const lastIndex = Math.max(...readdirSync(folder).map((pack) => parseInt(pack)));
    const oldPacks = (): string[] =>
      readdirSync(folder).filter((pack) => parseInt(pack) <= lastIndex);
    const oldBytes = (): number =>
      oldPacks().reduce(
        (sum, pack) => sum + (statSync(join(folder, pack), { throwIfNoEntry: false })?.size ?? 0),
        0,
      );
    const releasedBytes = oldBytes();
    await using server = await start(copyOf(t, release, directory), settings);
    await commitOpen(server, expected);
    await mergeSegments(server);
    // Only packs before the newest one outside the retention are merged.
    await addFiller(server);
    await until(
      () => oldPacks().length === 1 && oldBytes() < releasedBytes / 2,
      () => `${oldPacks().length} packs have ${oldBytes()} of ${releasedBytes} bytes`,
    );
    const state = await stateOf(server);
    await untilArchived(server);
    await server.close();
    await using restored = await startRestored(t, openStore(archive, { env: {} }));
    assert.deepEqual(await stateOf(restored), state);
    await continueFeatures(restored, "committed", expected, setClock, schemaIdsJump(release));
  });
}
