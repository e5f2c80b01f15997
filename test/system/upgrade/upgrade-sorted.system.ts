/**
 * Sorted segments and packs end the rollback to 0.6.0, unless `feature-level-max` holds the level. Afterwards, only a
 * restore to an earlier time gives a log that 0.6.0 opens.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../src/clients/node/index.ts";
import {
  appendClicks,
  assertClicks,
  CLICK_PARTITIONS,
  CLICKS_PER_SEGMENT,
  SORT_FLAGS,
  sortedPacksIn,
  sortedSegmentsIn,
} from "../../fixtures/level-7.ts";
import { KafkaClient } from "../../support/kafka-client.ts";
import { makeFolder, runProgram } from "../../support/program.ts";
import { CLICKS } from "../../support/stored-state.ts";
import { until } from "../kafka/tools/until.ts";
import { AgentProcess, MAIN } from "../support/agent.ts";
import type { AgentProcessOptions } from "../support/agent.ts";
import { installRelease } from "./upgrade.ts";

/** The records of each partition before and after the level rises. The rise is in the middle of a segment. */
const EARLIER = 2.5 * CLICKS_PER_SEGMENT;
const ALL = 4 * CLICKS_PER_SEGMENT;

async function append(server: AgentProcess, from: number, to: number): Promise<void> {
  using kafka = await KafkaClient.open(
    /Kafka clients connect to (\S+:\d+)/.exec(server.stderr)?.[1] ?? "",
  );
  for (let offset = from; offset < to; offset++) await appendClicks(kafka, offset);
}

async function appendUntilHeld(server: AgentProcess): Promise<void> {
  await using client = connect(await server.ready);
  await client.createTopic(CLICKS, { partitions: CLICK_PARTITIONS });
  await append(server, 0, EARLIER);
  await until("the leader wants to sort", async () => {
    const { warnings } = await client.status();
    return warnings.find(({ advice }) => advice.includes("--feature-level-max"));
  });
}

async function assertHas(server: AgentProcess, count: number): Promise<void> {
  await using client = connect(await server.ready);
  await assertClicks(client, count);
}

async function withServer(
  options: AgentProcessOptions,
  work: (server: AgentProcess) => Promise<void>,
): Promise<void> {
  await using server = new AgentProcess(options);
  await server.ready;
  await work(server);
  server.signal("SIGTERM");
  assert.equal(await server.ended, 0);
}

/** Finds the last rise of the feature level as `docs/upgrades.md` describes. */
function lastRiseIn(dataDir: string): { index: number; appended_at: number } {
  const lines = runProgram(process.execPath, [MAIN, "log", "dump", dataDir]).split("\n");
  const line = lines.findLast((each) => each.includes("feature_level")) ?? assert.fail();
  return JSON.parse(line) as ReturnType<typeof lastRiseIn>;
}

test("0.6.0 opens the directory and the archive of a server with feature-level-max 6", async (t) => {
  const folder = makeFolder(t);
  const { main } = installRelease(folder, "0.6.0");
  const dataDir = join(folder, "data");
  const archive = join(folder, "archive");
  const restored = join(folder, "restored");
  const released = { dataDir, main, flags: ["--archive", archive] };
  const flags = [...SORT_FLAGS, "--archive", archive, "--kafka-port", "auto"];
  await withServer({ dataDir, flags: [...flags, "--feature-level-max", "6"] }, appendUntilHeld);

  runProgram(process.execPath, [main, "restore", archive, "--data-dir", restored]);
  await withServer({ dataDir: restored, main }, (server) => assertHas(server, EARLIER));
  await withServer(released, (server) => assertHas(server, EARLIER));

  await t.test("without the setting, the same data is sorted, and 0.6.0 rejects it", async () => {
    await withServer({ dataDir, flags }, async (server) => {
      await until("a segment is sorted", () => Promise.resolve(sortedSegmentsIn(dataDir)[0]));
      await append(server, EARLIER, ALL);
      await until("a pack is sorted", async () => (await sortedPacksIn(archive))[0]);
      await assertHas(server, ALL);
    });
    await using rejecting = new AgentProcess(released);
    await assert.rejects(rejecting.ready, /feature level 7/);
  });

  await t.test(
    "0.6.0 opens a restore to a time before the rise, without the later records",
    async () => {
      const rise = lastRiseIn(dataDir);
      const [firstSorted = Infinity] = await sortedPacksIn(archive);
      assert.ok(firstSorted < rise.index, "the restore ends inside a sorted pack");
      const before = join(folder, "before");
      const to = new Date(rise.appended_at - 1).toISOString();
      runProgram(process.execPath, [MAIN, "restore", archive, "--data-dir", before, "--to", to]);
      await withServer({ dataDir: before, main }, (server) => assertHas(server, EARLIER));
    },
  );
});
