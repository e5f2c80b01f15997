import assert from "node:assert/strict";
import { test } from "node:test";
import { Program, Server } from "../../../../test/archive/log-program.ts";
import { MemoryStore } from "../../archive/testing/memory-store.ts";
import { PackSegment } from "../../archive/packs/pack-segment.ts";
import { blocksOf } from "./blocks.ts";
import { RecentBlocks } from "./recent-blocks.ts";

test("recent blocks are those of the indexes, until the segment changes or others displace them", async (t) => {
  const program = new Program();
  const id = program.create("orders");
  for (let at = 0; at < 10; at++) program.append(id, 40);
  const server = await (await Server.open({ segmentBytesMax: 1e6 })).follow(program);
  const { key, row, body } = (await server.source().pack(1, 12)).named({ epoch: 1, serial: 1 });
  const store = new MemoryStore();
  await store.put(key, body);
  const segment = Object.assign(new PackSegment({ store }, row), { firstIndex: 1, generation: 0 });
  const { mock } = t.mock.method(segment, "partRows");
  const recent = new RecentBlocks(10_000);
  const readsFor = async (next: number): Promise<number> => {
    const expected = await blocksOf(segment, id, next, 100);
    mock.resetCalls();
    assert.deepEqual(
      recent.get(segment, id, next) ?? (await recent.load(segment, id, next, 100)),
      expected,
    );
    return mock.callCount();
  };
  const reads: number[] = [];
  for (const next of [100, 119, 120, 399, 400, Infinity, 79]) reads.push(await readsFor(next));
  assert.deepEqual(reads, [1, 0, 0, 0, 0, 0, 1]);
  segment.generation += 1;
  assert.deepEqual([await readsFor(100), await readsFor(100)], [1, 0]);
  for (let at = 0; at < 20; at++) {
    segment.firstIndex = 2 + at;
    await readsFor(100);
  }
  segment.firstIndex = 1;
  assert.equal(await readsFor(100), 1);
});
