/**
 * The last release runs random histories of jobs, and is killed. This version must report what the release reports, and
 * run the remaining jobs as the release does. That must also hold if the migration is interrupted.
 *
 * `MIGRATION_SEEDS=50` sets the number of histories, and `MIGRATION_FIRST_SEED=7` the first seed.
 */
import assert from "node:assert/strict";
import { cpSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { restoreDataDirectory } from "../../../src/agent/index.ts";
import { CONSUMERS_TOPIC } from "../../../src/base/index.ts";
import { openStore } from "../../../src/storage/archive/index.ts";
import { makeFolder } from "../../support/program.ts";
import { until } from "../../support/until.ts";
import { AgentProcess } from "../support/agent.ts";
import { untilArchivedAt } from "../support/archived.ts";
import { History, Server } from "./migration/history.ts";
import { differences, drain, orderDifferences, viewOf } from "./migration/outcomes.ts";
import type { Runs, View } from "./migration/outcomes.ts";
import { commandOf, installRelease, PRESENT } from "./upgrade.ts";
import type { Version } from "./upgrade.ts";

const SEEDS = Number(process.env["MIGRATION_SEEDS"] ?? 6);
const FIRST_SEED = Number(process.env["MIGRATION_FIRST_SEED"] ?? 0);
/** The rows of these ids fill several entries, so that a crash can leave a part of the new state. */
const BULK_IDS = Array.from({ length: 4_000 }, (_, at) => `id-${at}`);
const BULK_IDS_AT_ONCE = 500;

const histories = Array.from({ length: SEEDS }, (_, at) => new History(FIRST_SEED + at));

/** Runs a server for the duration of `use`, and then kills it. */
async function withServer<T>(
  { main }: Version,
  dataDir: string,
  use: (server: Server) => Promise<T>,
  flags: readonly string[] = [],
): Promise<T> {
  await using agent = new AgentProcess({ dataDir, main, flags });
  await using server = new Server(await agent.ready);
  return await agent.explain(() => use(server));
}

/** By history and group. */
async function viewsOf(server: Server): Promise<View[][]> {
  const views: View[][] = [];
  for (const history of histories) {
    views.push(await Promise.all(history.groups.map((group) => viewOf(server, history, group))));
  }
  return views;
}

function drainAll(server: Server, expected?: readonly Runs[][]): Promise<Runs[][]> {
  return Promise.all(histories.map((history, at) => drain(server, history, expected?.[at])));
}

/** Resolves with the number of duplicates. */
async function addBulk({ client }: Server, ids: readonly string[]): Promise<number> {
  const topic = client.topic("bulk", { create: true });
  let duplicates = 0;
  for (let from = 0; from < ids.length; from += BULK_IDS_AT_ONCE) {
    const part = ids.slice(from, from + BULK_IDS_AT_ONCE);
    const results = await Promise.all(part.map((jobId) => topic.produce({ value: "" }, { jobId })));
    duplicates += results.filter(({ duplicate }) => duplicate).length;
  }
  return duplicates;
}

/** Resolves once the state records of the release, which begin with version 1, are deleted. */
function untilMigrated({ client }: Server): Promise<void> {
  const topic = client.topic(CONSUMERS_TOPIC);
  return until(async () => {
    const { lowest } = await topic.offsets();
    const first = await topic.read(lowest).catch(() => undefined);
    return first?.value?.[0] === 2;
  });
}

/** The last entry that each crash leaves in the log, from the entries of a migration without a crash. */
async function crashPointsIn(dataDir: string): Promise<Record<string, number>> {
  const lines = (await commandOf(PRESENT, "log", "dump", dataDir)).trim().split("\n");
  const indexOf = (line = ""): number => (JSON.parse(line) as { index: number }).index;
  const rise = lines.findLastIndex((line) => line.includes("feature_level"));
  const later = lines.slice(rise);
  const deletion = later.findIndex((line) => line.includes("removals"));
  const stores = later.slice(0, deletion).filter((line) => line.includes(CONSUMERS_TOPIC));
  assert.ok(rise > 0 && deletion > 0 && stores.length >= 3, later.join("\n"));
  return {
    "before the rise": indexOf(lines[rise]) - 1,
    "after the rise": indexOf(lines[rise]),
    "in the middle of the new state": indexOf(stores[1]),
    "before the old state is deleted": indexOf(later[deletion]) - 1,
  };
}

test(`the jobs of ${SEEDS} random histories survive the migration`, async (t) => {
  const folder = makeFolder(t);
  const released = installRelease(folder);
  const archive = join(folder, "archive");
  const archiving = ["--archive", archive];
  const killed = join(folder, "killed");
  const fill = async (server: Server): Promise<void> => {
    await Promise.all([addBulk(server, BULK_IDS), ...histories.map((each) => each.run(server))]);
    await untilArchivedAt(server.address);
  };
  await withServer(released, killed, fill, archiving);

  // The release can know more outcomes before a restart than it has stored, so ask a restarted server.
  const copy = join(folder, "copy");
  // The killed server has left the socket of its lock, which cannot be copied.
  cpSync(killed, copy, { recursive: true, filter: (path) => !statSync(path).isSocket() });
  const expected = await withServer(released, copy, async (server) => ({
    views: await viewsOf(server),
    runs: await drainAll(server),
    lastViews: await viewsOf(server),
  }));
  const states = new Set(
    expected.views.flat().flatMap(({ jobs }) => [...jobs.values()].map(({ state }) => state)),
  );
  assert.equal(states.size, 7, `the histories leave jobs in all states: ${[...states].join()}`);

  const assertSame = (found: readonly string[]): void => {
    const { topic, trace = [] } =
      histories.find((each) => found[0]?.startsWith(`${each.topic}-`)) ?? {};
    assert.ok(found.length === 0, [...found, `the steps of ${topic}:`, ...trace].join("\n"));
  };
  const compareViews = async (server: Server, old: readonly View[][]): Promise<string[]> => {
    const views = await viewsOf(server);
    return histories.flatMap((history, at) => differences(history, old[at] ?? [], views[at] ?? []));
  };
  const assertContinues = async (server: Server): Promise<void> => {
    const sample = BULK_IDS.filter((_, at) => at % 100 === 99);
    assert.equal(await addBulk(server, sample), sample.length, "unfinished jobs hold their ids");
    const found = await compareViews(server, expected.views);
    const runs = await drainAll(server, expected.runs);
    for (const [at, history] of histories.entries()) {
      found.push(...orderDifferences(history, expected.runs[at] ?? [], runs[at] ?? []));
    }
    const last = await compareViews(server, expected.lastViews);
    assertSame([...found, ...last.map((text) => `${text}, at the end`)]);
  };

  const migrate = async (server: Server): Promise<void> => {
    await untilMigrated(server);
    await untilArchivedAt(server.address);
  };
  await withServer(PRESENT, killed, migrate, archiving);
  const crashes = await crashPointsIn(killed);
  await t.test("after a migration and a restart", () =>
    withServer(PRESENT, killed, assertContinues),
  );

  // A crash leaves a prefix of the log, and so does a restore to an index.
  const restore = async (name: string, index = 0): Promise<string> => {
    const dataDir = join(folder, name);
    const store = openStore(archive, { env: {} });
    await restoreDataDirectory({ store, dataDir, target: { kind: "index", index } });
    return dataDir;
  };
  for (const [when, index] of Object.entries(crashes)) {
    await t.test(`after a crash ${when}`, async () => {
      const dataDir = await restore(when, index);
      // The restart shows that the state of the second migration has replaced that of the first.
      if (when.includes("middle")) await withServer(PRESENT, dataDir, untilMigrated);
      await withServer(PRESENT, dataDir, assertContinues);
    });
  }
  await t.test("the release opens a restore to the entry before the rise", async () => {
    const dataDir = await restore("rolled back", crashes["before the rise"]);
    assertSame(
      await withServer(released, dataDir, (server) => compareViews(server, expected.views)),
    );
  });
});
