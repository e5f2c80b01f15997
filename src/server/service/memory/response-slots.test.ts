import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import { ResponseSlots } from "./response-slots.ts";
import { Meter } from "./meter.ts";
import type { Account } from "./meter.ts";

const MIB = baseLimits.recordBytesMax;

interface Connection {
  readonly account: Account;
  readonly slots: ResponseSlots;
}

function open(meter: Meter = new Meter({ bytesMax: 64 * MIB })): Connection {
  const account = meter.open(() => assert.fail("no connection is closed"));
  return { account, slots: new ResponseSlots(account) };
}

/** Reserves and fills slots of 1 MiB until there is no more room. */
async function fill({ account, slots }: Connection): Promise<number> {
  let count = 0;
  for (; slots.reserve(); count++) {
    account.holdResponse(MIB);
    slots.release();
    await nextTurn();
  }
  return count;
}

test("one connection fills half of the memory, others share the rest, and each has room for one answer", async () => {
  const meter = new Meter({ bytesMax: 64 * MIB });
  const filled: number[] = [];
  for (let count = 0; count < 7; count++) filled.push(await fill(open(meter)));
  assert.deepEqual(filled, [32, 16, 8, 4, 2, 1, 1]);
});

test("a waiting answer is produced after another was sent, and a call that ends stops waiting", async () => {
  const connection = open();
  await fill(connection);
  const calls = [new AbortController(), new AbortController(), new AbortController()] as const;
  const made: number[] = [];
  const answers = calls.map(({ signal }, at) =>
    connection.slots.run(
      () => signal,
      () => {
        made.push(at);
        connection.account.holdResponse(MIB);
        return Promise.resolve();
      },
    ),
  );
  const ended = new Error("the call has ended");
  calls[0].abort(ended);
  await assert.rejects(answers[0] as Promise<void>, ended);
  connection.account.holdResponse(-MIB);
  await answers[1];
  assert.deepEqual(made, [1]);
  connection.account.holdResponse(-MIB);
  await answers[2];
  assert.equal(connection.account.unread, 32 * MIB);
});

test("a connection that reads nothing gets some answers without room", async () => {
  const { account, slots } = open();
  await fill({ account, slots });
  let count = 0;
  for (let waiting = 0; waiting < 100; waiting++) slots.wait(() => (count += 1));
  slots.force();
  assert.equal(count, limits.responsesForcedPerCheck);
});

/** Requests answers of 1 MiB, one after the other. The result has the number produced so far. */
function request({ account, slots }: Connection, count: number): { produced: number } {
  const state = { produced: 0 };
  const produce = (): void => {
    state.produced += 1;
    account.holdResponse(MIB);
    slots.release();
  };
  for (let at = 0; at < count; at++) {
    if (slots.reserve()) produce();
    else slots.wait(() => queueMicrotask(produce));
  }
  return state;
}

test("large answers are produced over several turns of the event loop", async () => {
  const state = request(open(new Meter({ bytesMax: 1_024 * MIB })), 100);
  for (let turn = 1; turn <= 100; turn++) {
    assert.ok(state.produced * MIB <= turn * 2 * limits.responseBytesPerTurn, `turn ${turn}`);
    await nextTurn();
  }
  assert.equal(state.produced, 100);
});

test("a closed connection gets none of the answers that wait", async () => {
  const connection = open();
  const state = request(connection, 100);
  const { produced } = state;
  connection.account.close();
  await nextTurn();
  assert.equal(state.produced, produced);
});
