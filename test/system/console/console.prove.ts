/** The console at its limits: how long a page blocks, what it costs the server, and how soon it shows a failover. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Page } from "playwright-core";
import { limits } from "../../../src/base/index.ts";
import { type Client, connect } from "../../../src/clients/node/index.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { AgentProcess } from "../support/agent.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { closeBrowser, untilFigure, visit } from "./rig.ts";

/** With the two others, and `default`, as many partitions as a log can have. */
const TOPICS = limits.partitionsMax - 3;
const TAIL_PER_SECOND = 50_000;
const TAIL_BATCH = 1_000;
const WATCH_MS = 10_000;
const KILLS = 5;
const TASK_MS_MAX = 250;
const IDLE_PERCENT_MAX = 5;
const FAILOVER_MS_MAX = 3_000;
/** The unit of times in /proc. */
const TICK_MS = 10;

/** The longest task of the page during some work. The browser reports none below 50 ms. */
async function longestTaskMs(page: Page, work: () => Promise<void>): Promise<number> {
  await page.evaluate(`window.tasks = []; window.watcher?.disconnect();
    window.watcher = new PerformanceObserver((list) => tasks.push(...list.getEntries()));
    watcher.observe({ type: "longtask" })`);
  await work();
  return page.evaluate<number>(
    "Math.max(0, ...[...tasks, ...watcher.takeRecords()].map((task) => task.duration))",
  );
}

/** The share of a core that a process uses. */
async function percentOf(pid: number): Promise<number> {
  const usedMs = (): number => {
    const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ").at(-1)?.split(" ") ?? [];
    return (Number(fields[11]) + Number(fields[12])) * TICK_MS;
  };
  const beforeMs = usedMs();
  await sleep(2 * WATCH_MS);
  return (100 * (usedMs() - beforeMs)) / (2 * WATCH_MS);
}

/** Returns the records a second that were appended. */
async function appendFast(client: Client): Promise<number> {
  await using producer = client.topic("fast").producer();
  const startMs = performance.now();
  let count = 0;
  const records = Array.from({ length: TAIL_BATCH }, (_, at) => ({
    key: `k${at}`,
    value: JSON.stringify({ at, text: "x".repeat(80) }),
  }));
  for (let dueMs = 0; dueMs < WATCH_MS; dueMs += (1_000 * TAIL_BATCH) / TAIL_PER_SECOND) {
    await sleep(Math.max(0, startMs + dueMs - performance.now()));
    for (const record of records) await producer.send(record);
    count += records.length;
  }
  await producer.flush();
  return Math.round((1_000 * count) / (performance.now() - startMs));
}

async function measureLimits(folder: string): Promise<Figures> {
  await using server = new AgentProcess({
    dataDir: join(folder, "one"),
    flags: ["--bootstrap", "--console"],
  });
  const address = await server.ready;
  const pid = server.pid ?? assert.fail();
  await using client = connect(address);
  for (const name of ["fast", "large"]) await client.createTopic(name);
  const items = Array.from({ length: 36_000 }, (_, id) => ({ id, name: "item" }));
  await client.topic("large").produce({
    key: "one-mebibyte",
    value: JSON.stringify(items).padEnd(limits.recordBytesMax - 100),
  });
  {
    await using producer = client.producer();
    for (let at = 0; at < TOPICS; at++) {
      await producer.send({ value: "x" }, { topic: `topic-${at}`, create: true });
    }
    await producer.flush();
  }
  await sleep(WATCH_MS);
  const alonePercent = await percentOf(pid);

  await using visitor = await visit(`http://${address}/console/`);
  const { page } = visitor;
  const link = (name: string) => page.getByRole("link", { name, exact: true }).first();
  const open = async (topic: string): Promise<void> => {
    await link("Topics").click();
    await page.getByRole("searchbox").pressSequentially(topic, { delay: 60 });
    await link(topic).click();
  };
  await untilFigure(page, "Topics", limits.partitionsMax.toLocaleString("en"));
  const overviewPercent = await percentOf(pid);
  await link("Topics").click();
  const listPercent = await percentOf(pid);
  const listTaskMs = await longestTaskMs(page, async () => {
    for (let turns = 0; turns < 10; turns++) {
      await page.getByRole("button", { name: "Next page" }).click();
    }
    await open("topic-99990");
    await untilFigure(page, "Records", "1");
  });
  const topicPercent = await percentOf(pid);
  const largeTaskMs = await longestTaskMs(page, async () => {
    await open("large");
    await page.getByText("one-mebibyte").click();
    await sleep(WATCH_MS / 2);
  });
  await open("fast");
  let tailPerSecond = 0;
  const tailTaskMs = await longestTaskMs(page, async () => {
    tailPerSecond = await appendFast(client);
    await page
      .getByText(/key k\d+/)
      .first()
      .waitFor();
  });
  const figures = {
    alonePercent,
    overviewPercent,
    listPercent,
    topicPercent,
    listTaskMs,
    largeTaskMs,
    tailTaskMs,
    tailPerSecond,
  };
  assert.ok(Math.max(listTaskMs, largeTaskMs, tailTaskMs) <= TASK_MS_MAX, JSON.stringify(figures));
  assert.ok(
    Math.max(overviewPercent, listPercent, topicPercent) - alonePercent < IDLE_PERCENT_MAX,
    JSON.stringify(figures),
  );
  return figures;
}

async function measureFailovers(folder: string): Promise<Figures> {
  await using cluster = await ClusterProcesses.start({ folder, flags: ["--console"] });
  const timesMs: number[] = [];
  for (let kill = 0; kill < KILLS; kill++) {
    const leader = await cluster.leader();
    await using visitor = await visit(
      `http://${cluster.addresses[(leader + 1) % 3] ?? ""}/console/`,
    );
    await untilFigure(visitor.page, "Leader", `server-${leader}`);
    // Playwright's own waiting looks only twice a second.
    const shown = visitor.page.evaluate(`new Promise((resolve) => {
      const look = () => /^server-[^${leader}]$/.test(document.querySelector(".stat dd").textContent) && resolve();
      new MutationObserver(look).observe(document.body, { subtree: true, childList: true, characterData: true });
    })`);
    await sleep((kill * 1_000) / KILLS);
    const killedMs = performance.now();
    await cluster.end(leader, "SIGKILL");
    await shown;
    timesMs.push(Math.round(performance.now() - killedMs));
    await cluster.run(leader);
    await cluster.untilVoters(3);
  }
  assert.ok(
    Math.max(...timesMs) <= FAILOVER_MS_MAX,
    `new leaders were shown after ${timesMs.join(", ")} ms`,
  );
  return { failoverMsMin: Math.min(...timesMs), failoverMsMax: Math.max(...timesMs) };
}

export const proof: Proof = {
  name: "console",
  title:
    "the console with 100,000 topics, a record of 1 MiB, a tail of 50,000 records a second, and failovers",
  parts: 2,
  async run(part) {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      return await (part === 0 ? measureLimits : measureFailovers)(folder);
    } finally {
      await closeBrowser();
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary(parts) {
    const of = (name: string): string =>
      (parts.find((each) => name in each)?.[name] ?? 0).toLocaleString("en");
    return (
      `the longest task of the page (0: below 50 ms) took ${of("listTaskMs")} ms in the list, ${of("largeTaskMs")} ms with the large ` +
      `record, and ${of("tailTaskMs")} ms at ${of("tailPerSecond")} records a second; the idle server used ${of("alonePercent")} % ` +
      `of a core alone, ${of("overviewPercent")} % with the overview, ${of("listPercent")} % with the list, and ${of("topicPercent")} % ` +
      `with a topic; a new leader was shown ${of("failoverMsMin")} to ${of("failoverMsMax")} ms after the kill`
    );
  },
};
