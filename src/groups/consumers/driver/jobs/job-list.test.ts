import assert from "node:assert/strict";
import { test } from "node:test";
import type { JobState } from "#base";
import { addJob, addJobs, CALLER, die } from "../testing/jobs.ts";
import { KEY, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";

/** Lists the ids one per page, and calls `grow` after each page. */
async function idsWhile(
  rig: Rig,
  state: JobState,
  grow: (page: number) => Promise<unknown>,
): Promise<string> {
  const ids: unknown[] = [];
  for (let page = 0, after = ""; page < 20; page++) {
    const { jobs, next } = await (
      await rig.consumers.jobs()
    ).list(KEY, { state, after, limit: 1 }, CALLER);
    ids.push(...jobs.map(({ status }) => status.jobId));
    if (next === "") break;
    after = next;
    await grow(page);
  }
  return ids.join(" ");
}

test("a list of waiting jobs ends with the jobs that it began with, also on a new leader", () =>
  withRig(async (rig) => {
    await addJobs(rig, "a", 2, { partition: 0 });
    await addJobs(rig, "b", 2, { partition: 1 });
    await addJobs(rig, "c", 2, { delayMs: 60_000 });
    const ids = await idsWhile(rig, "waiting", async (page) => {
      for (const partition of [0, 1]) await addJob(rig, `new-${page}-${partition}`, { partition });
      await addJob(rig, `later-${page}`, { delayMs: 70_000 });
      await rig.failOver();
    });
    assert.equal(ids, "a0 a1 b0 b1 c0 c1");
  }, 2));

test("a list does not include the first delayed job if that is added meanwhile", () =>
  withRig(async (rig) => {
    await addJobs(rig, "a", 2);
    assert.equal(
      await idsWhile(rig, "waiting", (page) => addJob(rig, `${page}`, { delayMs: 5 })),
      "a0 a1",
    );
  }));

test("a list of dead jobs ends although its jobs are retried and die again", () =>
  withRig(async (rig) => {
    await addJobs(rig, "a", 3);
    await die(rig, 3);
    const ids = await idsWhile(rig, "dead", async (page) => {
      await (await rig.consumers.jobs()).retry(KEY, { offset: page % 3 }, CALLER);
      await die(rig);
    });
    assert.equal(ids, "a0 a1 a2");
  }));
