/** Inflates the lists of the messages between servers, which have no tables, and those of batches. */
import {
  BATCH_OVERHEAD_BYTES,
  BatchBuilder,
  DEFAULT_TARGET,
  FieldWriter,
  limits,
} from "../../../src/base/index.ts";
import { logWire } from "../../../src/storage/log/index.ts";
import type { Entry } from "../../../src/storage/log/index.ts";
import * as forward from "../../../src/cluster/replica/forward/codec.ts";
import { FRAME_HEAD_BYTES } from "../../../src/cluster/transport/peers/frame.ts";
import { RaftCodec } from "../../../src/cluster/transport/peers/raft-codec.ts";
import { repeat } from "./inflation.ts";
import type { Inflated } from "./inflation.ts";

const NO_BYTES = new Uint8Array();

export function* peerRequests(): Generator<Inflated, void> {
  const error = /forwarded append or its response is malformed/;
  const append = { kind: "batch", subject: "", body: NO_BYTES } as forward.ForwardedAppend;
  const appends = inflate((length) =>
    forward.encodeForwardRequest({ term: 1, timeoutMs: 1, appends: listOf(append, length) }),
  );
  yield { name: "forward.appends", error, decode: () => forward.decodeForwardRequest(appends) };

  const batch = forward.encodeTargetedBatches([{ to: DEFAULT_TARGET, batch: NO_BYTES }]);
  const batches = repeat(batch, "fill", limits.peerCallBytesMax);
  yield { name: "forward.batches", error, decode: () => forward.decodeTargetedBatches(batches) };

  const results = inflate((length) =>
    forward.encodeForwardResults([
      { kind: "appendedAll", batches: listOf({ baseOffset: 0, topicEpoch: 0 }, length) },
    ]),
  );
  yield { name: "forward.results", error, decode: () => forward.decodeForwardResults(results, 1) };
  yield {
    name: "forward.records",
    error,
    decode: () => forward.decodeForwardedRecord(manyRecords()),
  };
  yield {
    name: "forward.headers",
    error,
    decode: () => forward.decodeForwardedRecord(manyHeaders()),
  };

  const codec = new RaftCodec(logWire);
  const ends = { log: "default", from: 1, to: 2 };
  const entry: Entry = {
    index: 1,
    term: 1,
    baseOffset: 0,
    appendedAt: 0,
    type: 0,
    recordCount: 0,
    payload: NO_BYTES,
  };
  const entries = inflate((length) => {
    const frame = codec.encode({
      kind: "fetchedEntries",
      ...ends,
      request: 1,
      entries: listOf(entry, length),
    });
    return Buffer.concat(frame.parts).subarray(FRAME_HEAD_BYTES);
  });
  yield { name: "raft.entries", decode: () => codec.decode(entries, ends) };
}

function listOf<T>(item: T, length: number): T[] {
  return Array.from({ length }, () => item);
}

/** Fills a message that ends with a list. The first byte that an item changes is the list's length. */
function inflate(encode: (length: number) => Uint8Array): Buffer {
  const head = Buffer.from(encode(0));
  const withOne = encode(1);
  const item = withOne.subarray(head.length);
  const items = repeat(item, "fill", limits.peerCallBytesMax - head.length);
  const lengthAt = head.findIndex((byte, at) => byte !== withOne[at]);
  head.writeUInt32LE(items.length / item.length, lengthAt);
  return Buffer.concat([head, items]);
}

function manyRecords(): Uint8Array {
  const builder = new BatchBuilder();
  const headers = listOf({ key: "", value: NO_BYTES }, limits.recordHeadersMax);
  for (let count = 0; count < 1_000; count++) builder.add({ value: null, headers }, 1);
  return builder.finish();
}

/** `BatchBuilder` rejects such a record, so it only supplies the batch header. */
function manyHeaders(): Uint8Array {
  const builder = new BatchBuilder();
  builder.add({ value: null }, 1);
  const count = limits.readableHeadersMax;
  // Attributes, two deltas, a key and a value precede the headers.
  const record = Buffer.concat([Buffer.alloc(5), varint(count), Buffer.alloc(2 * count)]);
  const head = builder.finish().subarray(0, BATCH_OVERHEAD_BYTES);
  const batch = Buffer.concat([head, varint(record.length), record]);
  batch.writeInt32BE(batch.length - 12, 8);
  return batch;
}

function varint(value: number): Uint8Array {
  const writer = new FieldWriter(10);
  writer.varint(value);
  return writer.finishAsView();
}
