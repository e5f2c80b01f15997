import { test } from "node:test";
import { Model } from "./testing/model.ts";

for (let seed = 1; seed <= 12; seed++) {
  test(`seed ${seed}: lanes keep their order, and each record is finished once`, () => {
    new Model(seed).run(400);
  });
}
