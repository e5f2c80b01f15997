import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import type { TestContext } from "node:test";
import { gzipSync } from "node:zlib";
import { codeOf, HttpServer, messageOf } from "../../../test/support/http-call.ts";
import { makeFolder } from "../../../test/support/program.ts";

const BROWSER = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8";
const JAVA = "text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2";
const PACKED = gzipSync("script");
const SCRIPT = "/console/assets/console-1A.js";

function build(directory: string): void {
  mkdirSync(join(directory, "assets"), { recursive: true });
  writeFileSync(join(directory, "index.html"), "page");
  writeFileSync(join(directory, "assets", "console-1A.js.gz"), PACKED);
}

function start(t: TestContext): Promise<HttpServer> {
  const folder = makeFolder(t);
  writeFileSync(join(folder, "secret.txt"), "secret");
  build(join(folder, "console"));
  return HttpServer.start({ console: { directory: join(folder, "console") } });
}

describe("the files of the console", () => {
  test("every path that is no file gets the page, which loads nothing from elsewhere and cannot be framed", async (t) => {
    await using server = await start(t);
    for (const path of ["/console/", "/console/topics", "/console/topic/groups?topic=a.js"]) {
      const { status, text, headers } = await server.get(path);
      assert.deepEqual([status, text], [200, "page"], path);
      assert.equal(headers["content-type"], "text/html; charset=utf-8");
      assert.equal(headers["cache-control"], "no-cache");
      assert.equal(headers["x-content-type-options"], "nosniff");
      assert.equal(headers["x-frame-options"], "DENY");
      const policy = String(headers["content-security-policy"]);
      assert.match(policy, /^default-src 'none';.*frame-ancestors 'none'/);
      assert.doesNotMatch(policy, /unsafe|\*|http/);
    }
    const { status, headers } = await server.get("/console?topic=a%0Db");
    assert.deepEqual([status, headers.location], [302, "/console/?topic=a%0Db"]);
    assert.equal((await server.get("/consoles")).status, 404);
    const post = await server.post("/console/", "{}");
    assert.deepEqual([post.status, post.headers.allow], [405, "GET, HEAD"]);
  });

  test("an asset is immutable, and compressed if the client accepts that", async (t) => {
    await using server = await start(t);
    const packed = await server.get(SCRIPT, { "accept-encoding": "br, GZIP;q=0.5" });
    assert.deepEqual([packed.text, packed.headers["content-encoding"]], [String(PACKED), "gzip"]);
    assert.equal(packed.headers["content-type"], "text/javascript; charset=utf-8");
    assert.match(packed.headers["cache-control"] ?? "", /immutable/);
    assert.equal(packed.headers.vary, "Accept-Encoding");
    const etag = packed.headers.etag ?? "";
    const known = await server.get(SCRIPT, { "accept-encoding": "gzip", "if-none-match": etag });
    assert.deepEqual([known.status, known.text], [304, ""]);
    for (const accepted of ["identity", "gzip;q=0", "br"]) {
      const plain = await server.get(SCRIPT, {
        "accept-encoding": accepted,
        "if-none-match": etag,
      });
      assert.deepEqual([plain.text, plain.headers["content-encoding"]], ["script", undefined]);
    }
    const head = await server.call("HEAD", SCRIPT);
    assert.deepEqual([head.text, head.headers["content-length"]], ["", "6"]);
    for (const path of ["/console/assets/console-0Z.js", `${SCRIPT}.gz`]) {
      assert.equal((await server.get(path)).status, 404, path);
    }
  });

  test("no path reaches a file outside of the folder", async (t) => {
    await using server = await start(t);
    for (const up of ["../", "%2e%2e/", "..%2f", "..\\", "assets/../../", "/../"]) {
      const { text } = await server.get(`/console/${up}secret.txt`);
      assert.ok(
        text === "page" || /the console file .* does not exist/.test(text),
        `${up}: ${text}`,
      );
    }
  });

  test("other sites can link to it, but get no CORS headers, and a foreign host gets nothing", async (t) => {
    await using server = await start(t);
    const linked = { "sec-fetch-site": "cross-site", accept: BROWSER };
    assert.equal((await server.get("/console/", linked)).status, 200);
    assert.equal((await server.get("/", linked)).status, 302);
    const { headers } = await server.get(SCRIPT, { origin: "https://other.example" });
    assert.equal(headers["access-control-allow-origin"], undefined);
    assert.equal(headers["cross-origin-resource-policy"], "same-origin");
    assert.equal((await server.get("/console/", { host: "other.example" })).status, 403);
  });

  test("the answer says if it is off, or not built; the files are read at the first request", async (t) => {
    await using off = await HttpServer.start();
    const refused = await off.get("/console/");
    assert.deepEqual([refused.status, /--console/.test(messageOf(refused))], [404, true]);
    assert.equal((await off.get("/", { accept: BROWSER })).status, 400);
    const directory = makeFolder(t);
    await using server = await HttpServer.start({ console: { directory } });
    assert.match(messageOf(await server.get("/console/")), /npm run build/);
    build(directory);
    assert.equal((await server.get("/console/")).text, "page");
  });

  test("only a browser's plain visit to / is redirected", async (t) => {
    await using server = await start(t);
    const headers = { accept: BROWSER };
    const visit = await server.get("/", headers);
    assert.deepEqual([visit.status, visit.headers.location], [302, "/console/"]);
    assert.equal(visit.headers["cache-control"], "no-store");
    const appended = await server.post("/", '{"record":{"value":"YQ=="}}', headers);
    assert.deepEqual(appended.json, { offset: 0 });
    const record = { record: { value: "YQ==", offset: 0 } };
    assert.deepEqual((await server.get("/?offset=0", headers)).json, record);
    assert.deepEqual(
      (await server.call("GET", "/", { headers, body: '{"offset":0}' })).json,
      record,
    );
    for (const accept of [JAVA, "*/*", "application/xhtml+xml;q=0"]) {
      assert.equal(codeOf(await server.get("/", { accept })), "INVALID_ARGUMENT", accept);
    }
  });
});
