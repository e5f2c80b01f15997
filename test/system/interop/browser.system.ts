/** The package's browser entry in a real browser, without a bundler. */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { join, normalize } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";

import { startTestServer } from "../../../src/clients/test-server/index.ts";
import { makeFolder } from "../../support/program.ts";
import { commandExists, isRoot, skipUnless } from "../../support/require.ts";
import { root } from "../../support/root.ts";

const BROWSERS = ["chromium", "chromium-browser", "google-chrome"];
const browser = BROWSERS.find(commandExists);
const TIMEOUT_MS = 60_000;

interface PageReport {
  readonly error?: string;
  readonly [fact: string]: unknown;
}

/** Uses the browser client in a page, and posts the results to the page's server. */
const PAGE_SCRIPT = `
import { connect, ProglogError, textOf } from "/browser/index.js";
const report = {};
try {
  const log = connect(new URLSearchParams(location.search).get("log"));
  report.hasNode = "Buffer" in globalThis || "process" in globalThis;
  report.offset = (await log.produce({ value: "from a page ✓", key: Uint8Array.of(0, 255) })).offset;
  const read = await log.read(0);
  report.read = [textOf(read.value), [...read.key]];
  report.offsets = await log.produceAll([{ value: "1" }, { value: "2" }]);
  const followed = [];
  for await (const { value } of log.records({ from: 1, follow: true, limit: 4 })) {
    followed.push(textOf(value));
    if (followed.length === 2) await log.produceAll([{ value: "3" }, { value: "4" }]);
  }
  report.followed = followed;
  report.next = (await log.offsets()).next;
  report.leads = (await log.servers()).servers.map(({ isLeader }) => isLeader);
  const refused = await log.produce({ value: "x" }, { expectedOffset: 0 }).catch((error) => error);
  report.refused = [refused instanceof ProglogError, refused.code, refused.notAppended];
  await log.createTopic("orders", { partitions: 8 });
  const orders = log.topic("orders", { partition: "all" });
  const partitions = new Set();
  await orders.produce({ value: "first" });
  // Records without a key change their partition with each request.
  for await (const { partition } of orders.records({ follow: true, limit: 8 })) {
    if (partitions.add(partition).size < 8) await orders.produce({ value: "next" });
  }
  report.partitions = [...partitions].sort();
  report.ambiguous = (await log.topic("orders").read(0).catch((error) => error)).code;
  const other = connect(new URLSearchParams(location.search).get("closed"), { attemptsMax: 1 });
  report.closed = (await other.offsets().catch((error) => error)).code;
} catch (error) {
  report.error = String(error?.stack ?? error);
}
await fetch("/report", { method: "POST", body: JSON.stringify(report) });
`;

/** Uses `EventSource` in a page of another origin, with credentials. */
const EVENTS_SCRIPT = `
const report = { ids: [] };
try {
  const log = new URLSearchParams(location.search).get("log");
  const headers = { traceparent: "00-" + "1".repeat(32) + "-" + "2".repeat(16) + "-01", authorization: "x y" };
  const append = (value) => fetch(log + "/v1/records", {
    method: "POST", credentials: "include", headers, body: JSON.stringify({ value }),
  });
  for (const value of ["a", "b", "c"]) report.appended = (await append(value)).status;
  const events = new EventSource(log + "/v1/records?offset=0&limit=2", { withCredentials: true });
  events.onmessage = ({ lastEventId }) => report.ids.push(lastEventId);
  await new Promise((resolve) => {
    events.onerror = () => events.readyState === EventSource.CLOSED && resolve();
  });
} catch (error) {
  report.error = String(error?.stack ?? error);
}
await fetch("/report", { method: "POST", body: JSON.stringify(report) });
`;

/** Serves the built package to the page, and receives its results. */
class Site implements AsyncDisposable {
  readonly #server: Server;
  readonly report: Promise<PageReport>;
  #reported: (report: PageReport) => void = () => undefined;
  readonly #script: string;

  constructor(script: string) {
    this.#script = script;
    this.report = new Promise((resolve) => {
      this.#reported = resolve;
    });
    this.#server = createServer((request, response) => void this.#answer(request, response));
  }

  async listen(): Promise<string> {
    this.#server.listen(0, "127.0.0.1");
    await once(this.#server, "listening");
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.closeAllConnections();
    this.#server.close();
    await once(this.#server, "close");
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { pathname } = new URL(request.url ?? "/", "http://site");
    if (pathname === "/report") {
      const chunks: Buffer[] = [];
      for await (const chunk of request) chunks.push(chunk as Buffer);
      response.end();
      this.#reported(JSON.parse(Buffer.concat(chunks).toString()) as PageReport);
    } else if (pathname === "/") {
      response.setHeader("content-type", "text/html; charset=utf-8");
      response.end(`<!doctype html><script type="module">${this.#script}</script>`);
    } else {
      response.setHeader("content-type", "text/javascript");
      const file = join(root, "dist", normalize(pathname));
      response.end(await readFile(file).catch(() => ""));
    }
  }
}

function openPage(program: string, profile: string, url: string): ChildProcess {
  // Chromium's sandbox does not work for root. The page is trusted.
  const sandbox = isRoot() ? ["--no-sandbox"] : [];
  const flags = ["--headless", "--disable-gpu", "--no-first-run", `--user-data-dir=${profile}`];
  const args = [...flags, ...sandbox, "--disable-dev-shm-usage", "--remote-debugging-port=0", url];
  return spawn(program, args, { stdio: ["ignore", "ignore", "pipe"], detached: true });
}

/**
 * Runs `script` in a page, and returns its results. One server allows the page's origin, and
 * another one does not.
 */
async function reportOf(t: TestContext, script: string): Promise<PageReport> {
  await using site = new Site(script);
  const origin = await site.listen();
  await using server = await startTestServer({ settings: { httpAllowOrigin: [origin] } });
  await using closed = await startTestServer();
  const query = new URLSearchParams({ log: server.httpUrl, closed: closed.httpUrl });
  const page = openPage(browser ?? "", makeFolder(t), `${origin}/?${query.toString()}`);
  let said = "";
  page.stderr?.on("data", (chunk: Buffer) => (said += chunk.toString()));
  const exited = once(page, "exit");
  const gone = exited.then(() => assert.fail(`the browser ended: ${said}`));
  const late = AbortSignal.timeout(TIMEOUT_MS);
  const overdue = new Promise<never>((_, reject) => {
    late.addEventListener("abort", () => reject(new Error(`the page sent no results: ${said}`)));
  });
  try {
    return await Promise.race([site.report, gone, overdue]);
  } finally {
    gone.catch(() => undefined);
    overdue.catch(() => undefined);
    // Kills the process group, which includes the browser's helpers.
    if (page.pid !== undefined && page.exitCode === null) process.kill(-page.pid, "SIGKILL");
    await exited;
  }
}

const needsBrowser = skipUnless(browser !== undefined, "chromium");

test("a page in Chromium appends, reads and follows", needsBrowser, async (t) => {
  assert.deepEqual(await reportOf(t, PAGE_SCRIPT), {
    hasNode: false,
    offset: 0,
    read: ["from a page ✓", [0, 255]],
    offsets: [1, 2],
    followed: ["1", "2", "3", "4"],
    next: 5,
    leads: [true],
    refused: [true, "OFFSET_MISMATCH", true],
    partitions: [0, 1, 2, 3, 4, 5, 6, 7],
    ambiguous: "INVALID_ARGUMENT",
    closed: "UNAVAILABLE",
  });
});

test("an EventSource with a limit ends after its records", needsBrowser, async (t) => {
  assert.deepEqual(await reportOf(t, EVENTS_SCRIPT), { ids: ["0", "1"], appended: 200 });
});
