import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { TASKS } from "../../src/storage/log/segment/owners.ts";
import { EDIT_KINDS } from "../../src/storage/log/segment/segment-editor.ts";
import { sourceWith } from "../bugs/substitution.ts";
import { OVERLAP_BUGS } from "./bugs/bugs.ts";
import { explore } from "./explore.ts";
import { describeKinds } from "./report.ts";
import { SUBJECTS } from "./snapshot.ts";

describe("the pair explorer", () => {
  test("lists an operation for each kind of task and edit", () => {
    const operations = SUBJECTS.flatMap((subject) => Object.values(subject.operations));
    assert.deepEqual(
      new Set(operations.flatMap(({ covers = [] }) => covers)),
      new Set([
        ...TASKS.map((task) => `task ${task}`),
        ...EDIT_KINDS.map((kind) => `edit ${kind}`),
      ]),
    );
  });

  test("finds no violation in a few schedules of both subjects", async () => {
    const { findings, totals } = await explore({
      seed: 1,
      states: ["old-level", "embedded-backlog"],
      first: ["truncate", "truncate-back"],
      second: ["read", "erasure"],
    });
    assert.deepEqual(describeKinds(findings), []);
    assert.equal(totals.get("all"), 4);
  });

  test("has planted bugs whose substitutions apply", async () => {
    await Promise.all(OVERLAP_BUGS.map(sourceWith));
  });
});
