/**
 * The last release runs random histories of jobs, and is killed. This version must report what the release reports, and
 * run the same remaining jobs in the documented order. That must also hold if a server is killed at any step of
 * the migration, and for a restored archive.
 *
 * `MIGRATION_SEEDS=50` sets the number of histories, and `MIGRATION_FIRST_SEED=7` the first seed.
 */
import assert from "node:assert/strict";
import { cpSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { restoreDataDirectory } from "../../../src/agent/index.ts";
import { CONSUMERS_TOPIC } from "../../../src/base/index.ts";
import { openStore } from "../../../src/storage/archive/index.ts";
import { makeFolder } from "../../support/program.ts";
import { until } from "../../support/until.ts";
import { AgentProcess } from "../support/agent.ts";
import { untilArchivedAt } from "../support/archived.ts";
import { BEFORE_RISE, crash, CRASHES, WHILE_STORING } from "./migration/crashes.ts";
import { History, Server } from "./migration/history.ts";
import { orderDifferences } from "./migration/order.ts";
import type { Runs } from "./migration/order.ts";
import { differences, drain, viewOf } from "./migration/outcomes.ts";
import type { View } from "./migration/outcomes.ts";
import { installRelease, PRESENT } from "./upgrade.ts";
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

function copyOf(dataDir: string, name: string): string {
  const copy = join(dirname(dataDir), name);
  // A killed server has left the socket of its lock, which cannot be copied.
  cpSync(dataDir, copy, { recursive: true, filter: (path) => !statSync(path).isSocket() });
  return copy;
}

test(`the jobs of ${SEEDS} random histories survive the migration`, async (t) => {
  const folder = makeFolder(t);
  const released = installRelease(folder);
  const archive = join(folder, "archive");
  const killed = join(folder, "killed");
  const fill = async (server: Server): Promise<void> => {
    await Promise.all([addBulk(server, BULK_IDS), ...histories.map((each) => each.run(server))]);
    await untilArchivedAt(server.address);
  };
  await withServer(released, killed, fill, ["--archive", archive]);

  // The release can know more outcomes before a restart than it has stored, so ask a restarted server.
  const expected = await withServer(released, copyOf(killed, "copy"), async (server) => ({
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

  for (const [when, step] of Object.entries(CRASHES)) {
    await t.test(`after a crash ${when}`, async () => {
      const dataDir = copyOf(killed, when);
      await crash(dataDir, step);
      if (step === BEFORE_RISE) {
        const compare = (server: Server): Promise<string[]> => compareViews(server, expected.views);
        assertSame(await withServer(released, copyOf(dataDir, "rolled back"), compare));
      }
      // The restart shows that the state of the second migration has replaced that of the first.
      if (step === WHILE_STORING) await withServer(PRESENT, dataDir, untilMigrated);
      await withServer(PRESENT, dataDir, assertContinues);
    });
  }
  await t.test("after a restore of the release's archive", async () => {
    const dataDir = join(folder, "restored");
    await restoreDataDirectory({ store: openStore(archive, { env: {} }), dataDir });
    await withServer(PRESENT, dataDir, assertContinues);
  });
});
