import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { type Clock, seededRandom, systemClock } from "#base";
import { commandPorts } from "../catalog/catalog.ts";
import { MemoryStore, storeDown } from "../testing/memory-store.ts";
import { checkConditions } from "./conditions.ts";

/** A clock on which each wait ends at once. */
function jumpingClock(): Clock {
  let nowMs = 0;
  return {
    ...systemClock,
    monotonic: () => nowMs,
    after(ms, callback) {
      nowMs += ms;
      const immediate = setImmediate(callback);
      return () => clearImmediate(immediate);
    },
  };
}

function check(store: MemoryStore, clock = jumpingClock()): Promise<void> {
  return checkConditions(store, commandPorts({ store, clock, random: seededRandom(1) }));
}

/** Loses the answer to the request with this number. */
function loseAnswer(store: MemoryStore, number: number): void {
  store.intercept = (_, carryOut) => {
    const answer = carryOut();
    return store.requests === number ? Promise.reject(storeDown()) : Promise.resolve(answer);
  };
}

describe("the test of a store's conditions", () => {
  test("passes with a store that accepts one write a second to a key", async () => {
    const store = new MemoryStore();
    const clock = jumpingClock();
    const writtenAtMs = new Map<string, number>();
    store.intercept = ({ method, key }, carryOut) => {
      if (method === "swap" || method === "delete") {
        const isEarly = clock.monotonic() < (writtenAtMs.get(key) ?? -Infinity) + 1_000;
        if (isEarly) return Promise.reject(storeDown());
        writtenAtMs.set(key, clock.monotonic());
      }
      return Promise.resolve(carryOut());
    };
    await check(store, clock);
    assert.deepEqual([writtenAtMs.size, store.keys()], [1, []]);
  });

  test("has the same result if any answer is lost", async () => {
    for (let number = 1; number <= 6; number++) {
      const store = new MemoryStore();
      loseAnswer(store, number);
      await check(store);
      assert.deepEqual(store.keys(), []);

      const careless = new MemoryStore();
      const swap = careless.swap.bind(careless);
      careless.swap = async (key, bytes, expected) =>
        swap(key, bytes, expected && (await careless.copy().get(key))?.version);
      loseAnswer(careless, number);
      await assert.rejects(check(careless), /ignores If-Match/);
    }
  });
});
