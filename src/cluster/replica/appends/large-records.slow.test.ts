import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeBatch } from "#base";
import type { Replica } from "../replica.ts";
import { withReplica } from "../testing/sole-voter.ts";

const LIMIT = 3_000_000;
const to = { topic: "documents", partition: 0 };
const recordOf = (bytes: number) => ({ value: new Uint8Array(bytes) });
const batchOf = (bytes: number): Uint8Array =>
  encodeBatch([recordOf(bytes)], { nowMs: 1, recordBytesMax: bytes });

const APPENDS: Record<string, (replica: Replica, bytes: number) => Promise<unknown>> = {
  "a record": (replica, bytes) => replica.appends.append(recordOf(bytes), { to }),
  "a batch": (replica, bytes) => replica.appends.appendBatch(batchOf(bytes), { to }),
  "an append to several topics": (replica, bytes) =>
    replica.appends.appendAll([{ to, batch: batchOf(bytes) }]),
};

for (const [name, append] of Object.entries(APPENDS)) {
  test(`${name} can be large if the topic allows it`, () => {
    const tooLarge = { code: /_TOO_LARGE$/, notAppended: true };
    return withReplica(async (replica) => {
      await replica.appends.changeTopic({ kind: "create", name: to.topic });
      await assert.rejects(append(replica, LIMIT), tooLarge);
      const settings = { "max.message.bytes": String(LIMIT) };
      await replica.appends.changeTopic({ kind: "set", name: to.topic, settings });
      await assert.rejects(append(replica, LIMIT + 1), tooLarge);
      await append(replica, LIMIT);
    });
  });
}
