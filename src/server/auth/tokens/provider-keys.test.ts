import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { Deferred, silentObserver } from "#base";
import { FakeClock } from "../../../cluster/replica/testing/harness.ts";
import * as limits from "../limits.ts";
import type { TokenKey } from "./key-set.ts";
import { ProviderKeys } from "./provider-keys.ts";

const KEYS = [{ fingerprint: "one" } as TokenKey];

/** A provider whose fetches end when the test ends them, or when they are aborted. The first one has succeeded. */
async function providerOf() {
  const clock = new FakeClock();
  const fetches: { signal: AbortSignal; response: Deferred<readonly TokenKey[]> }[] = [];
  const events: string[] = [];
  const keys = new ProviderKeys({
    clock,
    observer: { ...silentObserver, log: (_level, event) => void events.push(event) },
    fetchKeys: (signal) => {
      const response = new Deferred<readonly TokenKey[]>();
      signal.addEventListener("abort", () => response.reject(new Error("aborted")));
      fetches.push({ signal, response });
      return response.promise;
    },
  });
  const pass = async (ms: number): Promise<void> => {
    await nextTurn();
    clock.advance(ms);
    await nextTurn();
  };
  /** Lets a token wait for the next fetch, and ends that fetch. Resolves with what the token learns. */
  const refresh = async (works: boolean): Promise<boolean> => {
    const refreshed = keys.refreshed();
    await pass(limits.keysRefreshMsMin);
    const { response } = fetches.at(-1) ?? assert.fail();
    if (works) response.resolve(KEYS);
    else response.reject(new Error("down"));
    return refreshed;
  };
  await pass(0);
  fetches[0]?.response.resolve(KEYS);
  await pass(0);
  assert.deepEqual(events.splice(0), ["jwt_keys.reloaded"]);
  return { keys, fetches, events, pass, refresh };
}

test("each wait gets the outcome of a new fetch, and each outage is logged once", async () => {
  const { events, refresh } = await providerOf();
  for (const works of [true, false, false, true, true, false]) {
    assert.equal(await refresh(works), works);
  }
  assert.deepEqual(events, ["jwt_keys.refused", "jwt_keys.reloaded", "jwt_keys.refused"]);
});

test("a fetch that hangs is aborted, and the previous keys stay", async () => {
  const { keys, fetches, events, pass } = await providerOf();
  await pass(limits.keysRefreshMs);
  const refreshed = keys.refreshed();
  await pass(limits.keysWaitMsMax);
  assert.equal(await refreshed, false);
  await pass(limits.keysFetchTimeoutMs - limits.keysWaitMsMax);
  assert.deepEqual([fetches[0]?.signal.aborted, fetches[1]?.signal.aborted], [false, true]);
  assert.deepEqual([keys.keys, events], [KEYS, ["jwt_keys.refused"]]);
});

test("`close` aborts the running fetch quietly, and ends the waits", async () => {
  const { keys, fetches, events, pass } = await providerOf();
  await pass(limits.keysRefreshMs);
  const refreshed = keys.refreshed();
  keys.close();
  assert.equal(await Promise.race([refreshed, nextTurn("still waiting")]), false);
  await pass(0);
  assert.deepEqual([fetches.map(({ signal }) => signal.aborted), events], [[false, true], []]);
});
