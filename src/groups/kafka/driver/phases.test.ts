import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Phases } from "./phases.ts";

test("tasks of one kind run together, and a waiting task of another kind holds back later ones", async () => {
  const phases = new Phases<string>();
  const running = new Map<string, () => void>();
  const outcomes = ["a1", "a2", "b1", "b2", "a3"].map((name) =>
    phases
      .run(
        name.charAt(0),
        () => new Promise((_, reject) => running.set(name, () => reject(new Error(name)))),
      )
      .catch((error: unknown) => (error as Error).message),
  );
  const after = async (name: string): Promise<string[]> => {
    running.get(name)?.();
    running.delete(name);
    await nextTurn();
    return [...running.keys()];
  };
  assert.deepEqual([...running.keys()], ["a1", "a2"]);
  assert.deepEqual(await after("a2"), ["a1"]);
  assert.deepEqual(await after("a1"), ["b1", "b2"]);
  assert.deepEqual(await after("b1"), ["b2"]);
  assert.deepEqual(await after("b2"), ["a3"]);
  await after("a3");
  assert.deepEqual(await Promise.all(outcomes), ["a1", "a2", "b1", "b2", "a3"]);
});
