import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import type { Page } from "playwright-core";
import { connect } from "../../../src/clients/browser/index.ts";
import { startTestServer } from "../../../src/clients/test-server/index.ts";
import { until } from "../../support/cluster.ts";
import { makeFolder } from "../../support/program.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { CLIPBOARD, copiedBy, expectAccessible, untilFigure, visit } from "./rig.ts";

const OUTAGE = "The server is not responding.";

function nextStatus(page: Page): Promise<unknown> {
  return page.waitForResponse((response) => response.url().endsWith("/v1/status"));
}

export function overviewTests(): void {
  test("the overview shows a new leader, an absent server, and an outage of its own server", async (t) => {
    await using cluster = await ClusterProcesses.start({
      folder: makeFolder(t),
      flags: ["--console"],
    });
    const first = await cluster.leader();
    const own = (first + 1) % 3;
    // The first topic needs all servers.
    await using creator = cluster.only(first);
    await creator.createTopic("early");
    await using visitor = await visit(`http://${cluster.addresses[own] ?? ""}/`);
    const { page } = visitor;
    await untilFigure(page, "Leader", `server-${first}`);

    await cluster.end(first, "SIGKILL");
    await untilFigure(page, "Leader", new RegExp(`^server-[^${first}]$`));
    await page
      .getByRole("row", { name: `server-${first}` })
      .getByText("No response")
      .waitFor();
    await page.getByText(`server-${first} has not responded to the leader`).first().waitFor();
    await expectAccessible(page);

    await page.evaluate("window.isSameDocument = true");
    await cluster.end(own, "SIGKILL");
    await page.getByRole("alert").getByText(OUTAGE).waitFor();
    await expectAccessible(page);
    await cluster.run(own);
    await page.getByText(OUTAGE).waitFor({ state: "hidden" });
    await using client = cluster.only(await cluster.leader());
    await client.createTopic("later", { partitions: 7 });
    await untilFigure(page, "Partitions", "9");
    assert.equal(await page.evaluate("window.isSameDocument"), true);
  });

  test("the overview shows the oldest release, and that an upgrade is not finalized", async () => {
    await using server = await startTestServer();
    await using visitor = await visit(`${server.httpUrl}/console/`);
    const { page } = visitor;
    const card = page.getByRole("region", { name: "Servers" }).first();
    await card.getByText(/can open the log is 0\.10\.0\.$/).waitFor();
    // A new log needs no finalize, so change the response.
    const status = (await (await fetch(`${server.httpUrl}/v1/status`)).json()) as object;
    const json = { ...status, needs_finalize: true };
    await page.route("**/v1/status", (route) => route.fulfill({ json }));
    await card.getByText("can open the log is 0.10.0. The upgrade is not finalized").waitFor();
    await expectAccessible(page);
  });

  test("the example of an unused server works, and the charts and the archive show what follows", async (t) => {
    const location = join(makeFolder(t), "archive");
    await using server = await startTestServer({ settings: { archive: location } });
    await using visitor = await visit(`${server.httpUrl}/console/`, CLIPBOARD);
    const { page } = visitor;
    const command = await copiedBy(page, "Copy");
    await expectAccessible(page);
    await promisify(execFile)("/bin/sh", ["-c", command]);
    assert.equal((await server.client().topic("orders").read(0)).text(), "a book");
    await page.getByRole("img", { name: /^Appends in the last .* highest (?!0\.$)/ }).waitFor();
    await page.getByRole("img", { name: /^Append latency in the last .*p99: .* m?s/ }).waitFor();
    await page.getByText("Append a record").waitFor({ state: "hidden" });

    const archive = page.getByRole("region", { name: "Archive" });
    const fact = (name: string) => archive.locator(".facts > div", { hasText: name }).locator("dd");
    const { commitIndex } = await connect(server.httpUrl).status();
    await until(
      async () => Number(await fact("Archived index").innerText()) >= commitIndex,
      "the record is not shown as archived",
    );
    await archive.getByText("Archiving").waitFor();
    await fact("Lag").getByText("None").waitFor();
    assert.equal(await fact("Location").innerText(), location);
  });
}

/** Eight tabs take all the processor time of a small machine, so no other test of the console runs beside this one. */
export function tabTests(): void {
  test("eight tabs keep working, and a hidden one sends nothing", async () => {
    await using server = await startTestServer({ topics: ["orders"] });
    const urlOf = (path: string): string => `${server.httpUrl}/console/${path}`;
    await using visitor = await visit(urlOf(""));
    const { page: hidden, context } = visitor;
    const setHidden = (value: boolean): Promise<unknown> =>
      hidden.evaluate(`Object.defineProperty(document, "hidden", { value: ${value}, configurable: true });
        document.dispatchEvent(new Event("visibilitychange"))`);
    const tabs: Page[] = [];
    while (tabs.length < 7) {
      const tab = await context.newPage();
      tabs.push(tab);
      await tab.goto(urlOf("topic?topic=orders"));
      await untilFigure(tab, "Records", "0");
    }
    await untilFigure(hidden, "Topics", "2");
    await setHidden(true);
    const requests: string[] = [];
    hidden.on("request", (request) => requests.push(request.url()));

    await server.client().topic("orders").produce({ value: "seen by all" });
    await server.client().createTopic("later");
    await Promise.all(tabs.map((tab) => untilFigure(tab, "Records", "1")));
    for (const tab of tabs.slice(0, 2)) await nextStatus(tab);
    assert.deepEqual(requests, []);
    await setHidden(false);
    await untilFigure(hidden, "Topics", "3");
  });
}
