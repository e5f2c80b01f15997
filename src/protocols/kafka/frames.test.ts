import assert from "node:assert/strict";
import { test } from "node:test";
import { Frames } from "./frames.ts";

test("a message that is gathered is the same wherever its chunks end, and is not joined", (t) => {
  const stream = Buffer.from("\0\0\0\x06first!\0\0\0\x04next");
  const joined = t.mock.method(Buffer, "concat");
  for (let first = Frames.LENGTH_BYTES; first < 10; first++) {
    for (let second = first; second <= 10; second++) {
      const frames = new Frames();
      frames.add(stream.subarray(0, first));
      frames.gather();
      frames.add(stream.subarray(first, second));
      frames.gather();
      if (second < 10) assert.equal(frames.next(100), undefined);
      frames.add(stream.subarray(second));
      const messages = [frames.next(100), frames.next(100)].map(String);
      assert.deepEqual([messages, frames.bytes], [["first!", "next"], 0]);
    }
  }
  assert.equal(joined.mock.callCount(), 0);
});

test("the first two bytes of a message are the same wherever its first chunk ends", () => {
  const stream = Buffer.from([0, 0, 0, 3, 1, 2, 3]);
  for (let end = 1; end <= stream.length; end++) {
    const frames = new Frames();
    frames.add(stream.subarray(0, end));
    frames.add(stream.subarray(end));
    assert.equal(frames.peekInt16(), 0x0102);
  }
});
