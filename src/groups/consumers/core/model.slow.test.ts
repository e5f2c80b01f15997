import { test } from "node:test";
import { Model } from "./testing/model.ts";

for (let seed = 1; seed <= 42; seed++) {
  test(`seed ${seed}: a group agrees with a list of job states, also after failovers`, () => {
    new Model(seed).run(400);
  });
}
