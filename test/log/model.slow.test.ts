import { test } from "node:test";
import { runProgram } from "./model-program.ts";

for (const fsync of [true, false]) {
  test(`a random program against a model, ${fsync ? "synced" : "with fsync relaxed"}`, async () => {
    for (const seed of [1, 2, 3]) await runProgram({ seed, steps: 40, fsync });
  });
}
