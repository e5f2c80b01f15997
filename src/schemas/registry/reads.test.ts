import assert from "node:assert/strict";
import { test } from "node:test";
import { limits } from "#base";
import { SubjectAccess } from "./permissions.ts";
import { listSubjects } from "./reads.ts";
import { RegistryTable } from "./table.ts";

test("other calls run while the permissions for a long list are checked", async () => {
  const table = new RegistryTable();
  const versions = [{ version: 1, id: 1 }];
  for (let at = 0; at < 1_000; at++) {
    table.apply({ row: { kind: "subject", name: `t${at}-value`, versions, owner: "" }, bytes: 1 });
  }
  let decisions = 0;
  const allows = (topic: string): boolean => {
    decisions += 1;
    return topic === "t999";
  };
  const access = new SubjectAccess({ withPermission: () => ({ allows }) } as never, {} as never);
  const call = { access, store: { current: () => table }, query: new URLSearchParams() };
  const inFirstTurn = new Promise((resolve) => setImmediate(() => resolve(decisions)));
  assert.deepEqual(await listSubjects(call as never), ["t999-value"]);
  assert.equal(await inFirstTurn, limits.policyDecisionsPerTurn);
});
