import assert from "node:assert/strict";
import { test } from "node:test";
import { newId, reservation } from "./ids.ts";
import * as limits from "./limits.ts";
import { RegistryTable } from "./table.ts";

test("once the highest id is taken, new schemas get the lowest unused ids", () => {
  const table = new RegistryTable();
  const take = (id: number): void =>
    table.apply({ row: { ...reservation(id), owner: "" }, bytes: 1 });
  for (const id of [1, 2, 3, 5, limits.idMax]) take(id);
  for (const id of [4, 6, 7]) {
    assert.equal(newId(table, "cluster"), id);
    take(id);
  }
});
