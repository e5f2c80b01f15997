import assert from "node:assert/strict";
import { test } from "node:test";
import { below, ProglogError } from "../../src/base/index.ts";
import { valuesOf } from "../../src/storage/log/testing/tiered-log.ts";
import { QUIET_TOPICS, RetentionProgram } from "./retention-program.ts";
import { DIRECTORY } from "./workload.ts";

const SEEDS = 12;
const STEPS = 100;
const HOUR_MS = 3_600_000;

test("whatever else happens in the log, a topic loses only the records beyond its own limits", async (t) => {
  const reached = new Set<string>();
  for (let seed = 1; seed <= SEEDS; seed++) {
    const limit = seed % 3 === 0 ? "age" : "size";
    await t.test(`seed ${seed}, limited by ${limit}`, async () => {
      const program = await RetentionProgram.start(seed, {
        retentionBytes: limit === "size" ? 500 * seed : 100_000,
        retentionMs: limit === "age" ? 20_000 : HOUR_MS,
      });
      const { random } = program;
      for (let step = 0; step < STEPS; step++) {
        program.rig.nowMs += below(random, 1_000);
        const choice = below(random, 20);
        if (choice === 0) await program.restart("clean");
        else if (choice === 1) await program.restart("killed");
        else if (choice === 2) await program.restart("upgrade");
        else if (choice === 3) await program.loseUncommitted();
        else if (choice < 6 && (await program.merge())) reached.add("merged");
        else if (choice === 6 && seed % 2 === 0 && (await program.evict())) reached.add("cold");
        else if (choice < 14) await program.addNoise();
        else await program.produce(below(random, 2) * below(random, 2_000));
        await program.retain();
        program.assertTrimmed();
        if (step % 10 === 9) await program.assertReadable();
      }
      for (const topic of QUIET_TOPICS) {
        if (program.lowestOffsetOf(topic) > 0) reached.add(`${topic} by ${limit}`);
      }
    });
  }
  const deletions = QUIET_TOPICS.flatMap((topic) => [`${topic} by age`, `${topic} by size`]);
  assert.deepEqual(reached, new Set(["merged", "cold", ...deletions]));
});

/** `default` has 40 batches of 1,070 bytes, and may have 20. Retention has not run yet. */
async function oversized(): Promise<RetentionProgram> {
  const program = await RetentionProgram.start(1, { retentionBytes: 21_400, retentionMs: HOUR_MS });
  for (let count = 0; count < 40; count++) {
    await program.produce(1_000);
    await program.addNoise();
  }
  return program;
}

test("the size of default survives a restart, and is counted again in the data of earlier releases", async () => {
  const program = await oversized();
  const planned = (): number | undefined => program.log.retention.planLogStart(0)?.offset;
  const offset = planned() ?? assert.fail();
  for (const kind of ["clean", "killed"] as const) {
    await program.restart(kind);
    assert.equal(planned(), offset);
  }
  await program.restart("upgrade");
  assert.equal(planned(), undefined);
  await program.log.retention.countDefault();
  assert.equal(planned(), offset);
});

test("a damaged record does not keep the rest of its segment from being counted", async () => {
  const program = await RetentionProgram.start(1, { retentionBytes: 10_700, retentionMs: HOUR_MS });
  for (let count = 0; count < 30; count++) await program.produce(1_000);
  await program.restart("upgrade");
  const { disk } = program;
  for (const name of (await disk.list(DIRECTORY)).filter((each) => each.endsWith(".log"))) {
    const file = await disk.open(`${DIRECTORY}/${name}`, "write");
    // Depending on the segment, the byte is in its first record of either topic.
    await file.write(Uint8Array.of(0xff), 1_000);
    await file.close();
  }
  await program.retain();
  program.assertTrimmed();
  const values = await valuesOf(program.log, "default");
  assert.ok(values.includes("lost"));
  assert.ok(values.filter((value) => value !== "lost").length >= 10);
});

test("uncounted cold segments are kept while the store is down, and then counted by their packs", async (t) => {
  const program = await oversized();
  await program.restart("upgrade");
  assert.ok(await program.evict());
  const down = t.mock.method(program.archive, "defaultSpans", () =>
    Promise.reject(new ProglogError("UNAVAILABLE", "the store is down")),
  );
  await program.retain();
  assert.equal(program.lowestOffsetOf("default"), 0);
  assert.ok(program.lowestOffsetOf("quiet") > 0);

  // These packs have other boundaries than the segments, and overlap the local ones.
  const packs = [0, 7, 14, 21, 28, 35].map((from) => {
    const to = Math.min(from + 7, 40);
    return { from, to, bytes: (to - from) * 1_070 };
  });
  down.mock.mockImplementation(() => Promise.resolve(packs));
  await program.retain();
  assert.ok(program.lowestOffsetOf("default") > 7);
  assert.equal(program.log.tiering.status.fetches, 0);
});
