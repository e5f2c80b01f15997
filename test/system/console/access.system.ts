/** Who can use the console, in a real browser with a client certificate that the manual's recipe has imported. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { chromium } from "playwright-core";
import type { BrowserContext, Page } from "playwright-core";
import { cleanEnvironment, makeFolder } from "../../support/program.ts";
import { commandExists, skipUnless } from "../../support/require.ts";
import { root } from "../../support/root.ts";
import { runCli, startServer } from "../../support/server.ts";

const PROGRAMS = ["chromium", "certutil", "pk12util"];
const needs = skipUnless(PROGRAMS.every(commandExists), `the programs ${PROGRAMS.join(", ")}`);
const POLICY = ["consume", "produce", "administer"]
  .map((action) => `p, alice, news, ${action}\n`)
  .join("");

/** Runs the commands of the manual for a user with this home directory. */
async function importCertificate(home: string): Promise<void> {
  const manual = readFileSync(join(root, "docs", "security.md"), "utf8");
  const [, recipe = ""] = /^### Browsers$[^]*?```sh\n([^]*?)```/m.exec(manual) ?? [];
  const [first = "", ...rest] = recipe.replaceAll("root", "alice").trim().split("\n");
  const env = { CONFIG_DIR: join(home, ".proglog") };
  const { stdout } = await runCli(first.split(" ").slice(1), { env });
  const [, password] = /^password: (\w+)$/m.exec(stdout) ?? assert.fail(stdout);
  // A browser creates this database at its first start, and a person types the password.
  const create = "mkdir -p ~/.pki/nssdb; certutil -N -d sql:$HOME/.pki/nssdb --empty-password";
  const script = `${create}\n${rest.join("\n").replace(/^pk12util .*/m, `$& -W ${password}`)}`;
  execFileSync("bash", ["-ec", script], { env: cleanEnvironment({ HOME: home }) });
}

/** The profile selects the certificate for `origin`, as a person does once in a dialog. */
function launch(home: string, origin: string): Promise<BrowserContext> {
  const profile = join(home, "profile");
  mkdirSync(join(profile, "Default"), { recursive: true });
  const exceptions = {
    auto_select_certificate: { [`${origin},*`]: { setting: { filters: [{}] } } },
  };
  const preferences = { profile: { content_settings: { exceptions } } };
  writeFileSync(join(profile, "Default", "Preferences"), JSON.stringify(preferences));
  const executablePath = execFileSync("sh", ["-c", "command -v chromium"], {
    encoding: "utf8",
  }).trim();
  const env = cleanEnvironment({ HOME: home });
  const args = ["--disable-gpu", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
  return chromium.launchPersistentContext(profile, { executablePath, env, args });
}

/** The status of a request of the page; 0 if the page cannot read it. */
function statusOf(page: Page, url: string, init: RequestInit = {}): Promise<number> {
  const all = JSON.stringify({ credentials: "include", ...init });
  return page.evaluate(`fetch(${JSON.stringify(url)}, ${all}).then((it) => it.status, () => 0)`);
}

test(
  "the certificate says who the browser is, and only the server's own pages can use it",
  needs,
  async (t) => {
    const home = makeFolder(t);
    const dir = join(home, ".proglog");
    const certs = (...args: string[]) => runCli(["certs", ...args, "--dir", dir]);
    await certs("init");
    await certs("issue", "--kind", "server", "--name", "localhost", "--host", "127.0.0.1");
    await certs("issue", "--kind", "client", "--name", "alice");
    writeFileSync(join(dir, "policy.csv"), POLICY);
    await importCertificate(home);
    const agent = await startServer(t, {
      console: true,
      httpPort: 0,
      serverTlsCertFile: join(dir, "localhost.pem"),
      serverTlsKeyFile: join(dir, "localhost-key.pem"),
      serverTlsCaFile: join(dir, "ca.pem"),
      aclPolicyFile: join(dir, "policy.csv"),
    });
    await agent.replica.appends.changeTopic({ kind: "create", name: "salaries", settings: {} });
    const { origin } = new URL(agent.consoleUrl ?? "");
    const other = createServer((_, response) =>
      response.setHeader("content-type", "text/html").end(),
    );
    await once(other.listen(0, "127.0.0.1"), "listening");
    t.after(() => other.close().closeAllConnections());
    await using context = await launch(home, origin);
    const page = await context.newPage();
    const append = { method: "POST", body: '{"value":"private"}' };
    const records = `${origin}/v1/records?topic=news`;

    await page.goto(origin);
    assert.equal(page.url(), agent.consoleUrl);
    assert.equal(await statusOf(page, "/v1/topics?topic=news", { method: "POST" }), 200);
    assert.equal(await statusOf(page, records, append), 200);
    assert.equal(await statusOf(page, "/v1/records?topic=salaries"), 403);
    assert.equal(await statusOf(page, "/v1/status"), 403);
    await page.goto(`${origin}/console/topics`);
    await page.getByRole("link", { name: "news" }).waitFor();
    assert.doesNotMatch(await page.locator("body").innerText(), /salaries/);

    await page.goto(`http://127.0.0.1:${(other.address() as AddressInfo).port}/`);
    const answered: number[] = [];
    page.on("response", (response) => answered.push(response.status()));
    assert.equal(await statusOf(page, records), 0);
    await statusOf(page, records, { ...append, mode: "no-cors" });
    await statusOf(page, `${origin}/v1/topics/delete?topic=news`, {
      method: "POST",
      mode: "no-cors",
    });
    // The requests have reached the server with the certificate, and it has refused them.
    assert.deepEqual(answered.slice(-2), [403, 403]);
    assert.equal(agent.commitLog.partition({ topic: "news", partition: 0 })?.highWatermark, 1);
    await page.setContent(
      `<iframe src="${origin}/console/"></iframe><iframe src="${records}"></iframe>`,
    );
    const [, framed, ofRecords] = page.frames();
    assert.match(framed?.url() ?? "", /^chrome-error:/);
    assert.match((await ofRecords?.content()) ?? "", /PERMISSION_DENIED/);

    await page.setContent(`<a href="${origin}/console/topics">link</a>`);
    await page.getByRole("link").click();
    await page.getByRole("link", { name: "news" }).waitFor();
  },
);
