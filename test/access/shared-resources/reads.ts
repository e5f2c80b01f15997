/** The rows of `shared-resources.slow.test.ts` for reads, streams and searches. */
import assert from "node:assert/strict";
import { setImmediate as nextTurn } from "node:timers/promises";
import { BatchBuilder } from "../../../src/base/index.ts";
import { compressBatch } from "../../../src/storage/compression/index.ts";
import { RecordCache } from "../../../src/groups/consumers/driver/record-cache.ts";
import type { Dependencies } from "../../../src/groups/consumers/driver/options.ts";
import { bytes } from "../../../src/groups/consumers/driver/testing/rig.ts";
import { CONSUME_RESPONSES } from "../../../src/protocols/grpc/consume-stream.ts";
import { readRecord } from "../../../src/server/service/consume.ts";
import { Meter, Tails } from "../../../src/server/service/index.ts";
import type { PartitionReader } from "../../../src/server/service/index.ts";
import { processMeter } from "../../../src/server/service/memory/meter.ts";
import { firstAtTime } from "../../../src/server/service/offsets-by-time.ts";
import { cutRun } from "../../../src/server/service/tails/cut.ts";
import { inflateRun } from "../../../src/server/service/tails/inflate.ts";
import { LargeBatches } from "../../../src/server/service/tails/large-batches.ts";
import { Fetcher } from "../../../src/storage/log/cold/fetcher.ts";
import { ManualClock } from "../../log/manual-clock.ts";
import { ServedLog } from "../../support/served-log.ts";
import {
  accountOf,
  assertShare,
  disk,
  fillThenServe,
  from,
  FULL,
  gunzipInStartOrder,
  ignore,
  KiB,
  MiB,
  needsFreeSlot,
  never,
  Order,
  placeBehind,
  times,
} from "./loads.ts";
import type { Resource } from "./loads.ts";

/** Four records that inflate to about `size` bytes, and a partition with only this batch. */
async function compressed(size: number) {
  const builder = new BatchBuilder({ bytesMax: 2 * size });
  times(4, () => builder.add({ value: new Uint8Array(size / 4) }, 1));
  const batch = await compressBatch(builder.finish({}), "gzip");
  const offsets = { lowestOffset: 0, stableOffset: 4, highWatermark: 4, erasures: 0 };
  const log = { ...offsets, read: () => Promise.resolve([batch]) } as unknown as PartitionReader;
  return { batch, log };
}

/** Resolves with the first record of a stream. */
function firstOfStream(tails: Tails, log: PartitionReader, subject: string): Promise<void> {
  return new Promise((resolve, fail) => {
    const sink = { write: () => true, end: resolve, fail };
    tails
      .of(log)
      .follow(sink, { sender: from(subject), format: CONSUME_RESPONSES, offset: 0, maxRecords: 1 });
  });
}

export const READS: Readonly<Record<string, Resource>> = {
  "reads that wait for new records": {
    sources: ["server/service/tails/tails.ts"],
    limits: ["waiting_reads"],
    run: async (observer) => {
      const { tails } = await disk(observer);
      assertShare(
        fillThenServe((name) => tails.admit(from(name)), 100_000),
        100_000,
      );
    },
  },
  "streams of whole topics": {
    sources: ["server/service/tails/tails.ts"],
    limits: ["waiting_reads"],
    run: async (observer) => {
      const { tails } = await disk(observer);
      fillThenServe((subject) => tails.takeShare(1_025, from(subject)), 100);
    },
  },
  "streams that a new record wakes": {
    only: ({ differBy }) => differBy !== "connection",
    run: async () => {
      const log = await ServedLog.start();
      // With a real clock, a pause of the process can end bob's turn before he is served.
      const tails = new Tails(log, { clock: new ManualClock() });
      const order = new Order().race(500, (subject) => firstOfStream(tails, log.reader, subject));
      await nextTurn();
      await log.append({ value: bytes("x") });
      (await order).bobFollowsAtMost(1);
    },
  },
  "reads from the disk, for streams and for single records": {
    only: needsFreeSlot,
    run: async () => {
      const { tails, partitionOf } = await disk();
      const { signal } = new AbortController();
      const read = (subject: string) => [
        firstOfStream(tails, partitionOf(subject), subject),
        readRecord(tails.of(partitionOf(subject)), 0, () => signal, String, {
          sender: from(subject),
        }),
      ];
      times(50, () => read("alice"));
      await nextTurn();
      await Promise.all(read("bob"));
    },
  },
  "memory for large batches": {
    run: async () => {
      const { log } = await disk();
      const large = new LargeBatches(new ManualClock(), new Meter());
      const order = await new Order().race(20, (subject) => {
        return new Promise<void>((wake) => {
          large.join({ sender: from(subject), wake, onDropped: ignore }, log.readerWith({}), 0, 1);
        });
      });
      order.bobFollowsAtMost(2);
    },
  },
  "threads that decompress for readers": {
    run: async () => {
      using _ordered = gunzipInStartOrder();
      const { batch } = await compressed(512 * KiB);
      (
        await new Order().race(12, (subject) => inflateRun([batch], from(subject)))
      ).bobFollowsAtMost(3);
    },
  },
  "large batches that are cut for a stream": {
    run: async () => {
      using _ordered = gunzipInStartOrder();
      const { batch } = await compressed(2 * MiB + 2 * KiB);
      (await new Order().race(10, (subject) => cutRun([batch], 0, from(subject)))).bobFollowsAtMost(
        3,
      );
    },
  },
  "memory for a large batch, which the meter takes back": {
    limits: ["read_memory"],
    run: async (observer) => {
      const { log } = await compressed(2 * KiB);
      const { tails } = await disk(observer);
      await new Promise<void>((wake) => {
        tails.large.join({ sender: from("alice"), wake, onDropped: ignore }, log, 0, 4);
        // Many small accounts, so that the one of the batch is the largest.
        const accounts = times(1_000, (at) => processMeter().open(ignore, `${at}`));
        for (const account of accounts) account.hold(Math.floor(processMeter().bytesMax / 1_000));
        for (const account of accounts) account.close();
      });
    },
  },
  "memory for a search by time in a large batch": {
    limits: ["read_memory"],
    run: async (observer) => {
      const { log } = await compressed(2 * MiB + 2 * KiB);
      const search = (subject: string) =>
        firstAtTime(log, 0, {
          sender: from(subject),
          isolation: "committed",
          endMs: Infinity,
          observer,
        });
      const account = accountOf(processMeter(), "alice");
      account.hold(processMeter().free - 8 * MiB);
      await assert.rejects(search("alice"), FULL).finally(() => account.close());
      assert.equal((await search("bob"))?.offset, 0);
    },
  },
  "searches for a text or a time": {
    sources: ["server/service/search/search-slots.ts"],
    limits: ["searches"],
    run: async (observer) => {
      const { searches } = (await disk()).tails;
      const order = await new Order().race(100, (subject) =>
        searches.run(from(subject), nextTurn, observer),
      );
      order.bobFollowsAtMost(placeBehind(2));
    },
  },
  "reads from the disk, in turn": {
    run: async () => {
      const { log, tails } = await disk();
      const { signal } = new AbortController();
      const deps = { meter: new Meter(), clock: new ManualClock(), schedule: setImmediate };
      const cache = new RecordCache(deps as unknown as Dependencies);
      const batches = await log.reader.read(0, KiB);
      const slow = () =>
        log.readerWith({ readCached: () => undefined, read: () => nextTurn(batches) });
      for (const read of [
        (name: string) =>
          readRecord(tails.of(slow()), 0, () => signal, String, { sender: from(name) }),
        (name: string) => cache.load(slow(), 0, KiB, from(name)),
      ]) {
        (await new Order().race(200, read)).bobFollowsAtMost(40);
      }
    },
  },
  "downloads from the archive": {
    sources: ["storage/log/cold/fetcher.ts"],
    run: (observer) => {
      const fetcher = new Fetcher({ clock: new ManualClock(), observer }, never);
      fetcher.source = { bytesIn: () => 0, read: never };
      fillThenServe((name) => {
        const sender = from(name);
        return fetcher.mayRequest(sender) && fetcher.request(sender, never, () => true);
      }, 2_048);
    },
  },
};
