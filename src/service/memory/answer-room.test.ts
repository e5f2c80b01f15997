import assert from "node:assert/strict";
import { test } from "node:test";
import * as limits from "../limits.ts";
import { AnswerRoom } from "./answer-room.ts";
import { Meter } from "./meter.ts";
import type { Account } from "./meter.ts";

const MIB = limits.recordBytesMax;

interface Connection {
  readonly account: Account;
  readonly room: AnswerRoom;
}

function open(meter: Meter = new Meter({ bytesMax: 64 * MIB })): Connection {
  const account = meter.open(() => assert.fail("no connection is closed"));
  return { account, room: new AnswerRoom(account) };
}

/** Reserves and fills places of 1 MiB until there is no more room. */
function fill({ account, room }: Connection): number {
  let count = 0;
  for (; room.reserve(); count++) {
    account.holdAnswer(MIB);
    room.release();
  }
  return count;
}

test("one connection fills half of the memory, others share the rest, and each has room for one answer", () => {
  const meter = new Meter({ bytesMax: 64 * MIB });
  const filled = Array.from({ length: 7 }, () => fill(open(meter)));
  assert.deepEqual(filled, [32, 16, 8, 4, 2, 1, 1]);
});

test("a waiting answer is produced after another was sent, and a call that ends stops waiting", async () => {
  const connection = open();
  fill(connection);
  const calls = [new AbortController(), new AbortController(), new AbortController()] as const;
  const made: number[] = [];
  const answers = calls.map(({ signal }, at) =>
    connection.room.run(
      () => signal,
      () => {
        made.push(at);
        connection.account.holdAnswer(MIB);
        return Promise.resolve();
      },
    ),
  );
  const ended = new Error("the call has ended");
  calls[0].abort(ended);
  await assert.rejects(answers[0] as Promise<void>, ended);
  connection.account.holdAnswer(-MIB);
  await answers[1];
  assert.deepEqual(made, [1]);
  connection.account.holdAnswer(-MIB);
  await answers[2];
  assert.equal(connection.account.unread, 32 * MIB);
});

test("a connection that reads nothing gets some answers without room", () => {
  const { account, room } = open();
  fill({ account, room });
  let count = 0;
  for (let waiting = 0; waiting < 100; waiting++) room.wait(() => (count += 1));
  room.force();
  assert.equal(count, limits.answersForcedPerCheck);
});
