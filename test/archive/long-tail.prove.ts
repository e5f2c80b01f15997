import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import type { Server as HttpServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { restoreDataDirectory } from "../../src/agent/index.ts";
import { inParallel, readArchive } from "../../src/storage/archive/catalog/view.ts";
import { openStore } from "../../src/storage/archive/index.ts";
import { EntryFacts, tailObject } from "../../src/storage/archive/packs/pack.ts";
import { errorReply, reply } from "../../src/storage/archive/testing/mock-s3.ts";
import type { Reply } from "../../src/storage/archive/testing/mock-s3.ts";
import { MemoryStore } from "../../src/storage/archive/testing/memory-store.ts";
import { chance, seededRandom } from "../../src/base/index.ts";
import { DEFAULT_PARTITION, encodeFrames } from "../../src/storage/log/index.ts";
import type { Proof } from "../prove/proof.ts";
import { total } from "../prove/proof.ts";
import { archiveTail } from "./archives.ts";
import { Program, Server } from "./log-program.ts";

const TAIL_OBJECTS = 3_600;
const REQUEST_MS = 30;
const ERROR_SHARE = 0.01;
const RATIO_MAX = 4;
const PAGE_KEYS = 1_000;

export const proof: Proof = {
  name: "long-tail",
  title:
    "a restore of 3,600 tail objects with 30 ms a request and 1 % of errors, beside plain GETs",
  parts: 20,
  isInProcess: true,
  async run(part) {
    const { archive, lastIndex } = await archiveWithLongTail();
    const keys = archive.keys("tail/");
    assert.equal(keys.length, TAIL_OBJECTS);
    const random = seededRandom(part);
    const counts = { requests: 0, errors: 0 };
    let isFaulty = false;
    const server = await serve(archive, () => {
      const fails = isFaulty && chance(random, ERROR_SHARE);
      counts.requests += Number(isFaulty);
      counts.errors += Number(fails);
      return fails;
    });
    const folder = mkdtempSync(join(tmpdir(), "proglog-long-tail-"));
    try {
      const store = openStore("s3://bucket", {
        endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
        env: { AWS_ACCESS_KEY_ID: "key", AWS_SECRET_ACCESS_KEY: "secret" },
      });
      const plainMs = await timed(() =>
        inParallel(keys, async (key) => buffer(((await store.get(key)) ?? assert.fail()).chunks)),
      );
      isFaulty = true;
      const restoreMs = await timed(async () => {
        const { index } = await restoreDataDirectory({ store, dataDir: join(folder, "data") });
        assert.equal(index, lastIndex);
      });
      assert.ok(restoreMs <= RATIO_MAX * plainMs, `${restoreMs} ms, and plain GETs ${plainMs} ms`);
      return { ...counts, plainMs, restoreMs };
    } finally {
      server.close().closeAllConnections();
      rmSync(folder, { recursive: true });
    }
  },
  summary(parts) {
    const ratios = parts.map(({ restoreMs = 0, plainMs = 1 }) => restoreMs / plainMs);
    const requests = `${total(parts, "requests")} requests, of which ${total(parts, "errors")} failed`;
    return `${parts.length} restores with ${requests}; the slowest took ${Math.max(...ratios).toFixed(2)} times the time of plain GETs, 16 at once`;
  },
};

async function archiveWithLongTail(): Promise<{ archive: MemoryStore; lastIndex: number }> {
  const program = new Program();
  const server = await (await Server.open()).follow(program);
  const archive = new MemoryStore();
  await archiveTail(archive, server, program, []);
  await server.log.close();
  const { head, packs } = (await readArchive(archive)) ?? assert.fail();
  let { after: before } = packs.at(-1) ?? assert.fail();
  for (let count = 0; count < TAIL_OBJECTS; count++) {
    program.append(DEFAULT_PARTITION, 5);
    const frames = encodeFrames(program.entries.slice(-1));
    const entries = new EntryFacts(before);
    entries.add(frames);
    const facts = { before, requiredCommitIndex: 0, featureLevel: head.featureLevel };
    const name = { epoch: head.epoch, serial: 0 };
    const { key, body } = tailObject(entries, [frames.bytes], facts).named(name);
    await archive.put(key, body);
    before = entries.after;
  }
  return { archive, lastIndex: program.lastIndex };
}

async function timed(work: () => Promise<unknown>): Promise<number> {
  const begunAtMs = performance.now();
  await work();
  return Math.round(performance.now() - begunAtMs);
}

/** The reads of S3. It ignores ranges, which a server may do. */
async function serve(archive: MemoryStore, fails: () => boolean): Promise<HttpServer> {
  const answerTo = ({ pathname, searchParams: query }: URL): Reply => {
    if (fails()) return errorReply(503, "SlowDown");
    if (query.has("list-type")) {
      const from = Number(query.get("continuation-token"));
      const keys = archive.keys(query.get("prefix") ?? "").slice(from);
      const contents = keys
        .slice(0, PAGE_KEYS)
        .map(
          (key) =>
            `<Contents><Key>${key}</Key><Size>${archive.objects.get(key)?.length ?? 0}</Size></Contents>`,
        );
      const rest = `<IsTruncated>${keys.length > PAGE_KEYS}</IsTruncated><NextContinuationToken>${from + PAGE_KEYS}</NextContinuationToken>`;
      return reply(200, `<ListBucketResult>${contents.join("")}${rest}</ListBucketResult>`);
    }
    const bytes = archive.objects.get(pathname.slice("/bucket/".length));
    if (bytes === undefined) return errorReply(404, "NoSuchKey");
    return (response) => {
      response.writeHead(200, { etag: '"same"', "content-length": bytes.length }).end(bytes);
    };
  };
  const server = createServer((request, response) => {
    const answer = answerTo(new URL(request.url ?? "", "http://127.0.0.1"));
    setTimeout(answer, REQUEST_MS, response, request);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return server;
}
