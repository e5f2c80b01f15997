/** Uploads that overlap a sort of their segment, and packs whose chunks cannot be sorted. */
import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { Program, Server } from "../../../../test/archive/log-program.ts";
import { assertRestores, viewOf } from "../../../../test/archive/writer-rig.ts";
import { Rig } from "../../../../test/archive/writing-server.ts";
import { PLACES, Services } from "../../../../test/log/services.ts";
import { DIRECTORY } from "../../../../test/log/workload.ts";
import { hearing } from "../../../../test/support/heard.ts";
import { type JobRunner, sameThread, SORTED_LEVEL, systemClock } from "#base";
import { ProducerTable } from "#cluster/replica";
import type { Disk } from "#storage/log";
import { segmentPath } from "../../log/segment/segment-files.ts";
import { RunCursor } from "../../log/sorted/chunk-format.ts";
import * as limits from "../limits.ts";
import type { ObjectStore, StoreThreads } from "../stores/object-store.ts";
import { MemoryStore } from "../testing/memory-store.ts";
import { inThreadFor } from "./pack.ts";
import { isSorted } from "./row.ts";
import { logSource } from "./source.ts";
import { putObject } from "./upload-jobs.ts";

/** Lets the archive's jobs use the store, and collects the names of those that succeed. */
function addThreads(store: ObjectStore, disk: Disk): string[] {
  const names: string[] = [];
  const jobs: JobRunner = {
    async run(job, input, options) {
      const output = await sameThread.run(job, input, options);
      names.push(job.name);
      return output;
    },
  };
  const address: StoreThreads["address"] = () =>
    Promise.resolve({ kind: "simulated", store, clock: systemClock });
  Object.assign(store, { threads: { jobs, address, simulated: { disk, bytesMin: 0 } } });
  return names;
}

describe("a pack is sent once if its segment is sorted", () => {
  const segmentBytesMax = 3 * limits.jobStepBytes;
  const NAME = { epoch: 1, serial: 1 };

  async function uploadAcrossSort(inThread: boolean, fromIndex: number, sortAtBytes: number) {
    const sizes = { segmentBytesMax, sortedChunkBytes: segmentBytesMax / 8 };
    const services = await Services.start(sizes, SORTED_LEVEL);
    const { disk, rig } = services;
    await using log = rig.log;
    while (log.entries.segmentCount < 2) {
      services.append(PLACES, { bytes: 2_000 });
      await rig.commit();
    }
    const sort = async (): Promise<void> => {
      const old = await disk.open(segmentPath(DIRECTORY, 1, "log"), "write");
      await log.retention.reclaim.run();
      // The log does this too, but only to files that are larger.
      await old.truncate(0);
      await old.close();
    };
    const store = new MemoryStore();
    const put = store.put.bind(store);
    let putCount = 0;
    store.put = (key, body) => {
      putCount++;
      async function* chunks(): AsyncGenerator<Uint8Array> {
        let sentBytes = 0;
        for await (const chunk of body.chunks()) {
          if (sentBytes >= sortAtBytes && services.sortedFiles.length === 0) await sort();
          sentBytes += chunk.length;
          yield chunk;
        }
      }
      return put(key, { ...body, chunks });
    };
    const jobNames = inThread ? addThreads(store, disk) : [];
    const source = logSource(log, {
      clusterId: () => "",
      barrier: () => Promise.resolve(),
      newState: () => new ProducerTable(),
    });
    const options = { needsMd5: true, inThread: inThreadFor(store, () => NAME) };
    const pack = await source.pack(fromIndex, log.lastIndex, options);
    // The store compares the bytes with the MD5 digest from before the sort.
    await putObject(store, pack.named(NAME), undefined);
    assert.equal(services.sortedFiles.length, 1, "the sort has overlapped the upload");
    assert.equal(putCount, 1);
    assert.deepEqual(jobNames, inThread ? ["archive.pack", "archive.put"] : []);
  }

  for (const inThread of [true, false]) {
    const where = inThread ? "a thread" : "the event loop";
    test(`while ${where} uploads it`, () => uploadAcrossSort(inThread, 1, segmentBytesMax / 8));
    test(`before ${where} uploads it from the middle`, () => uploadAcrossSort(inThread, 20, 0));
  }
});

describe("a chunk that fails its proof raises the alert, and stays plain", () => {
  const ID = { topicId: 3, partition: 0 };

  async function archiving(t: TestContext, inThread: boolean) {
    const program = new Program();
    program.raiseLevel(SORTED_LEVEL);
    program.create("orders", 8);
    for (let at = 0; at < 400; at++) program.append({ ...ID, partition: at % 8 });
    const server = await Server.open({ segmentBytesMax: 60_000, sortedChunkBytes: 30_000 });
    const { observer, events } = hearing();
    const counted: string[] = [];
    const count = (name: string): void => void counted.push(name);
    const options = {
      program,
      limits: { maintenanceIntervalMs: 1_000 },
      observer: { ...observer, count },
    };
    const rig = new Rig(t, await server.follow(program), options);
    const jobNames = inThread ? addThreads(rig.store, server.disk) : [];
    const alerts = () => events.filter(({ event }) => event === "archive.merge-proof-failed");
    const assertAlerted = async (): Promise<void> => {
      const [row] = (await viewOf(rig.store)).packs;
      assert.equal(isSorted(row ?? assert.fail()), false);
      assert.equal(alerts()[0]?.fields["writer"], "sort");
      assert.ok(counted.includes("log_merge_proofs_failed_total"));
      await assertRestores(rig.store, program);
    };
    const breakProofs = (): unknown => t.mock.method(RunCursor.prototype, "next", () => false);
    return { rig, program, events, jobNames, alerts, assertAlerted, breakProofs };
  }

  for (const inThread of [true, false]) {
    test(`in a pack that ${inThread ? "a thread" : "the event loop"} builds`, async (t) => {
      const { rig, jobNames, assertAlerted, breakProofs } = await archiving(t, inThread);
      breakProofs();
      await rig.lead();
      assert.equal(jobNames.includes("archive.pack"), inThread);
      await assertAlerted();
    });
  }

  test("in a pack that an erasure rewrites", async (t) => {
    const { rig, program, events, alerts, assertAlerted, breakProofs } = await archiving(t, false);
    await rig.lead();
    assert.ok(isSorted((await viewOf(rig.store)).packs[0] ?? assert.fail()));
    assert.deepEqual(alerts(), []);
    breakProofs();
    program.erase(ID, 3, 4);
    await rig.catchUp();
    await rig.time.until(() => events.some(({ event }) => event === "archive.erased"));
    await assertAlerted();
  });
});
