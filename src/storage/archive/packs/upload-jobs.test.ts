import assert from "node:assert/strict";
import { test } from "node:test";
import { ORDERS, orders, serverOf } from "../../../../test/archive/writer-rig.ts";
import { type JobRunner, sameThread, SPARSE_LEVEL } from "#base";
import { DEFAULT_PARTITION } from "#storage/log";

test("if a merge replaces a file before a job opens it, the event loop builds the pack", async () => {
  const program = orders(1);
  program.raiseLevel(SPARSE_LEVEL);
  for (let at = 1; at <= 100; at++) {
    program.append(DEFAULT_PARTITION);
    if (at % 7 === 0) program.append(ORDERS);
  }
  const server = await serverOf(program);
  const source = server.source();
  let jobCount = 0;
  const jobs: JobRunner = {
    async run(job, input, options) {
      jobCount += 1;
      program.removeBefore(DEFAULT_PARTITION, program.partitionsAt()[0]?.next ?? 0);
      await (await server.follow(program)).clean();
      return sameThread.run(job, input, options);
    },
  };
  const address = () => assert.fail("a build needs no store");
  const threads = { jobs, address, simulated: { disk: server.disk, bytesMin: 0 } };
  const inThread = { threads, newName: () => ({ epoch: 1, serial: 1 }), needsMd5: false };
  // A pack that ends inside a segment replays its entries.
  const lastIndex = (source.segmentEnds(1)[0] as number) - 1;
  const pack = await source.pack(1, lastIndex, { inThread });
  assert.deepEqual([jobCount, pack.name], [1, undefined]);
  assert.ok(pack.facts.after.index > lastIndex);
});
