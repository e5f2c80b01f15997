import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { Writable } from "node:stream";
import { test } from "node:test";
import { makeFolder } from "../../../test/support/program.ts";
import { Output } from "../output/output.ts";
import { Spool, SpoolStore } from "./export-spool.ts";

const LINES = 300;
const lineOf = (name: string, at: number): string => `${name}${at}`.padEnd(2_000);

async function fill({ out }: Spool, name: string): Promise<void> {
  for (let at = 0; at < LINES; at++) {
    out.line(lineOf(name, at));
    if (out.isFull) await out.flush();
  }
  await out.flush();
}

const STORES = {
  "in memory": () => new SpoolStore({}),
  "mostly in a file": (TMPDIR: string) => new SpoolStore({ TMPDIR }, 100_000),
  "without a directory": (folder: string) => new SpoolStore({ TMPDIR: `${folder}/none` }, 100_000),
  "without room": () => new SpoolStore({ KUBERNETES_SERVICE_HOST: "a pod has no file" }, 100_000),
};

for (const [where, open] of Object.entries(STORES)) {
  test(`spools ${where} pass their output on whole and in order`, async (t) => {
    const folder = makeFolder(t);
    await using store = open(folder);
    const chunks: Buffer[] = [];
    const write = (chunk: Buffer, _: unknown, done: () => void): void => {
      chunks.push(chunk);
      setImmediate(done);
    };
    const target = new Output(new Writable({ write }), () => undefined);
    const names = ["a", "b", "c"];
    const writers = names.map((name) => {
      const spool = new Spool(store);
      return { spool, filled: fill(spool, name) };
    });
    for (const { spool, filled } of writers) {
      await spool.passTo(target);
      await filled;
    }
    assert.deepEqual(readdirSync(folder), []);
    await target.flush();
    const lines = names.flatMap((name) =>
      Array.from({ length: LINES }, (_, at) => `${lineOf(name, at)}\n`),
    );
    assert.ok(Buffer.concat(chunks).toString() === lines.join(""));
  });
}

test("a writer that waits for room ends when its spool is discarded", async () => {
  await using store = STORES["without room"]();
  const spool = new Spool(store);
  const filled = fill(spool, "a");
  assert.ok(spool.out.isFull);
  spool.discard();
  await filled;
});
