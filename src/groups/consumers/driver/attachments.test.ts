import assert from "node:assert/strict";
import { test } from "node:test";
import { Dispatcher } from "#groups/consumers/core";
import { Attachments } from "./attachments.ts";
import { withRig } from "./testing/rig.ts";

test("a batch follows those whose offsets it contains", () =>
  withRig((rig) => {
    const entry = new Attachments(new Dispatcher().context.changes, rig.topics);
    const record = { value: null };
    entry.add([
      { topic: "delayed", partition: 2, record, complete: () => record },
      { topic: "delayed", partition: 0, record, complete: () => record },
      { topic: "orders", partition: 5, record },
    ]);
    assert.deepEqual(
      entry.batches(1).map(({ to }) => to.partition),
      [5, 0, 2],
    );
    return Promise.resolve();
  }));
