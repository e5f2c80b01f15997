/**
 * Scattered erasures in a topic with a short retention, beside a permanent record. Three servers share an archive,
 * and one follower is away from before the first erasure until after the last one.
 */
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Agent } from "../../src/agent/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { TestCluster } from "../support/cluster.ts";
import { until } from "../support/until.ts";

const SECRET = "s3cr3t";
const TOPIC = "clicks";
/** One round of erasing, after the burst of rounds is used up. */
const CLEAN_MS_MAX = 11 * 60_000;

export interface ScatteredErasures {
  /** Each wave appends records, and erases every second one by their key. */
  readonly waves: number;
  readonly rangesPerWave: number;
  /** The eraser waits for retention while so many of its ranges are in stored records. Nothing else slows it. */
  readonly storedRangesMax: number;
  readonly segmentBytes: number;
  /** For a small run: a lower mark for forgetting. Retention and rewrites then do not wait for their timers. */
  readonly crowdedRanges?: number;
}

export interface ErasureFigures extends Record<string, number> {
  readonly ranges: number;
  readonly seconds: number;
  /** The most ranges that the leader's table had. */
  readonly rememberedMax: number;
  readonly longestErasureMs: number;
  /** From the return of the follower until no file had content. */
  readonly cleanSeconds: number;
}

/** A file can be deleted between the listing and the read. Its successor is found by the next call. */
function filesWith(folder: string, text: string): string[] {
  return readdirSync(folder, { recursive: true, encoding: "utf8" }).filter((name) => {
    try {
      return readFileSync(join(folder, name)).includes(text);
    } catch (error) {
      if (["EISDIR", "ENOENT", "ENXIO"].includes((error as { code: string }).code)) return false;
      throw error;
    }
  });
}

/** No erasure is repeated, so a refusal fails the run. */
export async function eraseScattered(
  t: Pick<TestContext, "after">,
  { waves, rangesPerWave, storedRangesMax, segmentBytes, crowdedRanges }: ScatteredErasures,
): Promise<ErasureFigures> {
  const archive = mkdtempSync(join(tmpdir(), "proglog-erasures-"));
  const settings = { archive, archiveInterval: 100, segmentBytes, fsync: "relaxed" } as const;
  const cluster = new TestCluster(t, { settings });
  t.after(() => rmSync(archive, { recursive: true }));
  for (let at = 0; at < 3; at++) await cluster.start(at);
  await cluster.untilVoters(3);
  const leader = await cluster.untilLed();
  const replica = leader.replica;
  const isSmall = crowdedRanges !== undefined;
  if (isSmall) replica.forgetter.crowdedRanges = crowdedRanges;
  await using client = connect(`ipv4:${leader.rpcAddress}`, {
    retry: { attemptsMax: 1, delayMsMin: 10, delayMsMax: 10 },
  });
  await client.topic("settings", { create: true }).produce({ value: "kept forever" });
  await client.createTopic(TOPIC, { settings: { "retention.ms": "1000" } });
  const partition = replica.topicTable.named(TOPIC)?.partitions[0] ?? assert.fail();
  const append = (wave: number): Promise<unknown> => {
    const erased = { key: `${SECRET}-${wave}`, value: SECRET };
    const other = { key: "k", value: "stays" };
    const records = Array.from({ length: 2 * rangesPerWave }, (_, at) => (at % 2 ? other : erased));
    return client.produceAll([{ topic: TOPIC, records }]);
  };

  await append(0);
  const awayAt = cluster.agents.findIndex((agent) => agent !== leader);
  const away = cluster.agents[awayAt] as Agent;
  await until(() => filesWith(away.dataDir, SECRET).length > 0);
  await until(() => filesWith(archive, SECRET).length > 0);
  await away.close();

  const figures = { ranges: 0, rememberedMax: 0, longestErasureMs: 0 };
  const begunAtMs = performance.now();
  for (let wave = 0; wave < waves; wave++) {
    const storedAfter = (): number => (wave + 1) * rangesPerWave - partition.lowestOffset / 2;
    if (isSmall && storedAfter() > storedRangesMax) await replica.retention.truncateTopic(TOPIC);
    await until(() => storedAfter() <= storedRangesMax, undefined, undefined, pause);
    if (wave > 0) await append(wave);
    const askedAtMs = performance.now();
    const { records, removedRecords } = await client.eraseKey(TOPIC, `${SECRET}-${wave}`);
    figures.longestErasureMs = Math.max(figures.longestErasureMs, performance.now() - askedAtMs);
    figures.ranges += records + removedRecords;
    figures.rememberedMax = Math.max(figures.rememberedMax, replica.topicTable.erasures.count);
  }
  const seconds = (performance.now() - begunAtMs) / 1_000;
  assert.equal(figures.ranges, waves * rangesPerWave);
  await until(
    () => replica.topicTable.erasures.within(partition, { from: 0, to: 1 }).length === 0,
    "the ranges whose content the follower has are not forgotten",
  );

  assert.notDeepEqual(filesWith(away.dataDir, SECRET), []);
  const returnedAtMs = performance.now();
  await cluster.start(awayAt);
  const { commitIndex } = replica.status;
  const logs = cluster.agents.map((agent) => agent.replica.log);
  await until(() => logs.every(({ committedTopics }) => committedTopics.index >= commitIndex));
  if (isSmall) for (const { retention } of logs) await retention.reclaim.run();
  const left = (): string[] => [cluster.folder, archive].flatMap((each) => filesWith(each, SECRET));
  const isClean = (): boolean => {
    // The last ranges would wait for the next maintenance, up to ten minutes.
    replica.forgetter.archive?.hurryErasures();
    const isFinished = logs.every(({ retention }) => retention.reclaimStatus.pendingErasures === 0);
    return isFinished && left().length === 0;
  };
  await until(
    isClean,
    () => `${left().join()} have content`,
    isSmall ? undefined : CLEAN_MS_MAX,
    pause,
  );
  const cleanSeconds = (performance.now() - returnedAtMs) / 1_000;

  assert.notDeepEqual(filesWith(archive, "stays"), [], "the archive keeps the other records");
  for (const { rpcAddress } of cluster.agents) {
    await using reader = connect(`ipv4:${rpcAddress}`);
    const values: string[] = [];
    for await (const record of reader.topic("settings").records()) values.push(record.text());
    assert.deepEqual(values, ["kept forever"]);
  }
  return { ...figures, seconds, cleanSeconds };
}

function pause(): Promise<void> {
  return sleep(100);
}
