import assert from "node:assert/strict";
import type { IncomingMessage } from "node:http";
import { buffer } from "node:stream/consumers";
import { describe, test, type TestContext } from "node:test";
import { commandPorts } from "../../catalog/catalog.ts";
import { listLastPack } from "../../restore/left-out.ts";
import { errorReply, reply, type Reply, startMockS3 } from "../../testing/mock-s3.ts";
import { checkConditions } from "../conditions.ts";
import type { ObjectStore, Retry } from "../object-store.ts";
import { openStore } from "../open-store.ts";

type Handling = "compares" | "rejects" | "ignores";

/** What a store does with each form of `If-Match`. */
interface Dialect {
  readonly quoted: Handling;
  readonly unquoted: Handling;
}

const EMPTY_LIST = "<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>";
const PROBE_PUTS_MAX = 5;
const retry: Retry = (step) => step().catch(step);

/** The PUT with the number `failingPut`, from 1, is processed but gets an error response. */
async function storeWith(t: TestContext, dialect: Dialect, failingPut = 0): Promise<ObjectStore> {
  const s3 = await startMockS3(t);
  const objects = new Map<string, Buffer>();
  let puts = 0;
  const etagOf = (body: Buffer): { etag: string } => ({ etag: `"${body.toString("hex")}"` });
  const replyTo = ({ method, url = "", headers }: IncomingMessage, body: Buffer): Reply => {
    const stored = objects.get(url);
    if (method === "POST") return reply(200, "<DeleteResult/>");
    if (url.includes("?")) return reply(200, EMPTY_LIST);
    if (method === "GET") {
      return stored ? reply(200, stored.toString(), etagOf(stored)) : errorReply(404, "NoSuchKey");
    }
    const isAccepted = accepts(dialect, headers["if-match"], stored?.toString("hex"));
    if (isAccepted) objects.set(url, body);
    if (++puts === failingPut) return errorReply(500, "InternalError");
    return isAccepted ? reply(200, "", etagOf(body)) : errorReply(412, "PreconditionFailed");
  };
  s3.replyWith((response, request) => {
    void buffer(request).then((body) => replyTo(request, body)(response, request));
  });
  // With the wrappers that a writer has.
  return commandPorts({ store: openStore("s3://bucket/shop", { env: s3.env }) }).store;
}

function accepts(dialect: Dialect, ifMatch: string | undefined, etag: string | undefined): boolean {
  if (ifMatch === undefined) return etag === undefined;
  const handling = ifMatch.startsWith('"') ? dialect.quoted : dialect.unquoted;
  return handling === "compares" ? ifMatch.replaceAll('"', "") === etag : handling === "ignores";
}

describe("the form of If-Match", () => {
  for (const dialect of [
    { quoted: "rejects", unquoted: "compares" },
    { quoted: "compares", unquoted: "rejects" },
    { quoted: "compares", unquoted: "ignores" },
  ] as const) {
    test(`a store that ${dialect.quoted} quoted and ${dialect.unquoted} unquoted ETags fences a stale writer`, async (t) => {
      for (let failingPut = 0; failingPut < PROBE_PUTS_MAX; failingPut++) {
        const store = await storeWith(t, dialect, failingPut);
        await checkConditions(store, { retry });
        const first = await store.swap("head", Uint8Array.of(1), undefined);
        assert.equal(await store.swap("head", Uint8Array.of(2), first), '"02"');
        assert.equal(await store.swap("head", Uint8Array.of(3), first), undefined);
      }
    });
  }

  test("a restore that writes `head` before its takeover probes the store first", async (t) => {
    const store = await storeWith(t, { quoted: "rejects", unquoted: "ignores" });
    await assert.rejects(listLastPack({ store }), /ignores If-Match/);
  });

  for (const { message, ...dialect } of [
    { quoted: "rejects", unquoted: "ignores", message: /ignores If-Match/ },
    { quoted: "ignores", unquoted: "compares", message: /ignores If-Match/ },
    { quoted: "rejects", unquoted: "rejects", message: /rejects a correct If-Match/ },
  ] as const) {
    test(`a store that ${dialect.quoted} quoted and ${dialect.unquoted} unquoted ETags fails the probe`, async (t) => {
      for (let failingPut = 0; failingPut <= PROBE_PUTS_MAX; failingPut++) {
        const store = await storeWith(t, dialect, failingPut);
        await assert.rejects(checkConditions(store, { retry }), { code: "CONFIGURATION", message });
      }
    });
  }
});
