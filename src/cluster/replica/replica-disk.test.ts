import assert from "node:assert/strict";
import { cp, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import {
  below,
  decodeBatch,
  DEFAULT_TARGET,
  encodeBatch,
  ProglogError,
  seededRandom,
  soleVoter,
} from "#base";
import type { AppendResponse, ProducerIdentity } from "#base";
import { Log, realDisk } from "#storage/log";
import type { Disk, LogOptions } from "#storage/log";
import { ProducerTable } from "./producers/producers.ts";
import { Replica } from "./replica.ts";
import { bytesOf, fixtureOptions } from "./testing/harness.ts";

// Tests of the replica with the real log.

interface Server extends AsyncDisposable {
  readonly log: Log;
  readonly replica: Replica;
}

async function open(directory: string, options: Partial<LogOptions> = {}): Promise<Server> {
  const producers = new ProducerTable();
  const log = await Log.open({
    directory,
    state: producers,
    initial: { configuration: soleVoter({ replicaId: 7, name: "one" }), vote: 7 },
    scrubBytesPerSecond: 0,
    freeBytesMin: 0,
    segmentBytesMax: 4096,
    ...options,
  });
  const replica = await Replica.start({ ...fixtureOptions, log, producers });
  const close = async (): Promise<void> => {
    await replica.close();
    await log.close();
  };
  return { log, replica, [Symbol.asyncDispose]: close };
}

async function withDirectory(work: (directory: string) => Promise<void>): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), "proglog-replica-"));
  try {
    await work(directory);
  } finally {
    await rm(directory, { recursive: true });
  }
}

async function readAll({ replica }: Server): Promise<string[]> {
  const values: string[] = [];
  for (
    let at = replica.partitions.default.lowestOffset;
    at < replica.partitions.default.highWatermark;
  ) {
    const batches = await replica.reader().read(at, 10_000);
    assert.ok(batches.length > 0, `records are read at ${at}`);
    for (const batch of batches) {
      for (const { offset, value } of decodeBatch(batch)) {
        if (offset < at) continue;
        assert.equal(offset, at, "offsets have no gaps");
        values.push(new TextDecoder().decode(value ?? undefined));
        at++;
      }
    }
  }
  return values;
}

const send = (
  { replica }: Server,
  producer: ProducerIdentity,
  sequence: number,
): Promise<AppendResponse> =>
  replica.appends.append(
    { value: bytesOf(`${producer.id}/${sequence}`) },
    { stamp: { ...producer, sequence } },
  );

/**
 * Appends with three producers and without one, over several segments. Returns the last two answers
 * of each.
 */
async function fill(server: Server): Promise<{
  readonly producers: readonly ProducerIdentity[];
  readonly answers: readonly AppendResponse[];
}> {
  const producers = [
    await server.replica.appends.createProducer("a"),
    await server.replica.appends.createProducer(""),
    await server.replica.appends.createProducer("b"),
  ];
  const answers: AppendResponse[] = [];
  for (let sequence = 0; sequence < 40; sequence++) {
    const sent = producers.map((producer) => send(server, producer, sequence));
    await server.replica.appends.append({ value: bytesOf("plain") });
    answers.push(...(await Promise.all(sent)));
  }
  assert.ok(server.log.entries.segmentCount > 3, "the table was stored in `.side` files");
  return { producers, answers };
}

/** Checks that the table still has the producers after a restart. */
async function checkProducers(
  server: Server,
  filled: Awaited<ReturnType<typeof fill>>,
): Promise<void> {
  const { producers, answers } = filled;
  for (const [i, producer] of producers.entries()) {
    for (const sequence of [35, 39]) {
      const first = answers[sequence * producers.length + i] as AppendResponse;
      assert.deepEqual(await send(server, producer, sequence), { ...first, duplicate: true });
    }
    await assert.rejects(send(server, producer, 34), { code: "DUPLICATE_SEQUENCE" });
    await assert.rejects(send(server, producer, 41), { code: "SEQUENCE_GAP" });
  }
  const [a, unnamed] = producers as [ProducerIdentity, ProducerIdentity];
  assert.deepEqual(await server.replica.appends.createProducer("a"), { id: a.id, epoch: 1 });
  await assert.rejects(send(server, a, 40), { code: "PRODUCER_FENCED" });
  assert.equal((await send(server, unnamed, 40)).duplicate, false);
}

test("producers are restored after a clean restart", async () => {
  await withDirectory(async (directory) => {
    let filled: Awaited<ReturnType<typeof fill>>;
    {
      await using server = await open(directory);
      filled = await fill(server);
      assert.equal(server.replica.consensus.term, 1);
    }
    await using server = await open(directory);
    assert.equal(server.replica.consensus.term, 2);
    assert.equal(server.replica.partitions.default.highWatermark, 160);
    await checkProducers(server, filled);
  });
});

test("producers are restored after a crash, from the disk as of the last answer", async () => {
  await withDirectory(async (directory) => {
    const before = join(directory, "before");
    const after = join(directory, "after");
    await realDisk.makeDirectory(before);
    await using server = await open(before);
    const filled = await fill(server);
    await cp(before, after, { recursive: true });
    await using crashed = await open(after);
    assert.equal(crashed.replica.consensus.term, 2);
    await checkProducers(crashed, filled);
  });
});

test("with many concurrent appends of all kinds, each record is at the offset of its answer", async () => {
  await withDirectory(async (directory) => {
    const random = seededRandom(42);
    const expected = new Map<number, string>();
    let refused = 0;
    {
      await using server = await open(directory, { segmentBytesMax: 64 * 1024 });
      const { replica } = server;
      const producer = await replica.appends.createProducer("p");
      let sequence = 0;
      for (let round = 0; round < 60; round++) {
        let stamped = 0;
        const appends = Array.from({ length: 20 }, async (_, i) => {
          const values = Array.from(
            { length: 1 + below(random, 3) },
            (_, j) => `${round}.${i}.${j}`,
          );
          const records = values.map((value) => ({ value: bytesOf(value) }));
          const kind = below(random, 4);
          let answer: Promise<AppendResponse>;
          if (kind === 0 && stamped < 5) {
            stamped += 1;
            const stamp = { ...producer, sequence };
            sequence += values.length;
            const batch = encodeBatch(records, { nowMs: 1, stamp });
            const twice = replica.appends.appendBatch(batch.slice());
            answer = replica.appends.appendBatch(batch);
            assert.equal((await answer).baseOffset, (await twice).baseOffset);
          } else if (kind === 1) {
            answer = replica.appends.appendBatch(encodeBatch(records, { nowMs: 1 }));
          } else {
            values.length = 1;
            const expectedOffset =
              kind === 2 ? replica.partitions.default.highWatermark + below(random, 9) : undefined;
            answer = replica.appends.append(
              { value: bytesOf(values[0] as string) },
              { expectedOffset },
            );
          }
          const done = await answer.catch((error: unknown) => error as ProglogError);
          if (done instanceof ProglogError) {
            assert.equal(`${done.code} ${done.notAppended}`, "OFFSET_MISMATCH true");
            refused += 1;
            return;
          }
          for (const [j, value] of values.entries()) {
            assert.ok(!expected.has(done.baseOffset + j), "each offset is assigned once");
            expected.set(done.baseOffset + j, value);
          }
        });
        await Promise.all(appends);
      }
      assert.ok(refused > 0 && expected.size > 1000);
      assert.equal(replica.partitions.default.highWatermark, expected.size);
      assert.ok(server.log.lastIndex < expected.size, "some records share an entry");
    }
    await using server = await open(directory);
    const values = await readAll(server);
    assert.deepEqual(
      values,
      values.map((_, offset) => expected.get(offset)),
    );
    assert.equal(values.length, expected.size);
  });
});

/** A disk that refuses writes while `full` is set, and whose next truncation can be delayed. */
function limitedDisk(): {
  readonly disk: Disk;
  full: boolean;
  holdCut(): Promise<() => void>;
} {
  let begun: ((release: () => void) => void) | undefined;
  const limited = {
    full: false,
    holdCut: () => new Promise<() => void>((resolve) => (begun = resolve)),
    disk: {
      ...realDisk,
      open: async (path: string, mode: Parameters<Disk["open"]>[1]) => {
        const file = await realDisk.open(path, mode);
        const write = file.write.bind(file);
        file.write = (bytes, position) =>
          limited.full
            ? Promise.reject(Object.assign(new Error("ENOSPC: write"), { code: "ENOSPC" }))
            : write(bytes, position);
        const truncate = file.truncate.bind(file);
        file.truncate = async (bytes) => {
          const tell = begun;
          begun = undefined;
          if (tell !== undefined) await new Promise<void>((release) => tell(release));
          await truncate(bytes);
        };
        return file;
      },
    },
  };
  return limited;
}

test("on a full disk, appends are refused as not appended and never read; later ones succeed", async () => {
  await withDirectory(async (directory) => {
    const limited = limitedDisk();
    const { disk } = limited;
    {
      await using server = await open(directory, { disk });
      const producer = await server.replica.appends.createProducer("p");
      await send(server, producer, 0);
      limited.full = true;
      const refused = [1, 2, 3].map((sequence) => send(server, producer, sequence));
      for (const { status, ...rest } of await Promise.allSettled(refused)) {
        assert.equal(status, "rejected");
        const { reason } = rest as { readonly reason: ProglogError };
        assert.equal(`${reason.code} ${reason.notAppended}`, "RESOURCE_EXHAUSTED true");
      }
      assert.equal((await readAll(server)).length, 1);
      limited.full = false;
      const answers = await Promise.all([1, 2].map((sequence) => send(server, producer, sequence)));
      assert.deepEqual(
        answers.map(({ baseOffset, duplicate }) => [baseOffset, duplicate]),
        [
          [1, false],
          [2, false],
        ],
      );
    }
    await using server = await open(directory);
    const [first] = await readAll(server);
    assert.deepEqual(
      await readAll(server),
      [0, 1, 2].map((i) => first?.replace("/0", `/${i}`)),
    );
  });
});

test("appends that arrive while a failed group is truncated are not mixed with it", async () => {
  await withDirectory(async (directory) => {
    const limited = limitedDisk();
    await using server = await open(directory, { disk: limited.disk });
    await server.replica.appends.append({ value: bytesOf("first") });
    limited.full = true;
    const cutting = limited.holdCut();
    const refused = assert.rejects(
      server.replica.appends.append({ value: bytesOf("did not fit") }),
      {
        code: "RESOURCE_EXHAUSTED",
        notAppended: true,
      },
    );
    const release = await cutting;
    const meanwhile = server.replica.appends.append({ value: bytesOf("came meanwhile") });
    // Enough turns to expose an append that does not wait for the truncation.
    for (let turn = 0; turn < 10; turn++) await new Promise(setImmediate);
    limited.full = false;
    release();
    await refused;
    assert.equal((await meanwhile).baseOffset, 1);
    assert.deepEqual(await readAll(server), ["first", "came meanwhile"]);
  });
});

test("with a nearly full disk, new data is refused until there is space", async () => {
  await withDirectory(async (directory) => {
    let freeBytes = 1;
    const disk: Disk = { ...realDisk, free: () => Promise.resolve(freeBytes) };
    let ms = 0;
    const clock = { now: () => ms, monotonic: () => ms, after: () => () => undefined };
    await using server = await open(directory, { disk, clock, freeBytesMin: 1000 });
    await assert.rejects(server.replica.appends.append({ value: null }), {
      code: "RESOURCE_EXHAUSTED",
      notAppended: true,
    });
    assert.deepEqual(await server.replica.reader().read(0, 10), []);
    freeBytes = 1e9;
    ms += 2_000;
    // The first append triggers the measurement, whose result comes a moment later.
    let answer: AppendResponse | undefined;
    for (let attempt = 0; attempt < 100 && answer === undefined; attempt++) {
      answer = await server.replica.appends.append({ value: null }).catch(() => undefined);
    }
    assert.equal(answer?.baseOffset, 0, "writes resume automatically");
  });
});

test("after a failed fsync, nothing is acknowledged", async () => {
  await withDirectory(async (directory) => {
    let broken = false;
    const disk: Disk = {
      ...realDisk,
      open: async (path, mode) => {
        const file = await realDisk.open(path, mode);
        const sync = file.sync.bind(file);
        file.sync = () => {
          const error = Object.assign(new Error("EIO"), { code: "EIO", syscall: "fdatasync" });
          return broken ? Promise.reject(error) : sync();
        };
        return file;
      },
    };
    await using server = await open(directory, { disk });
    await server.replica.appends.append({ value: null });
    broken = true;
    await assert.rejects(server.replica.appends.append({ value: null }), {
      code: "STORAGE_FAILED",
      notAppended: false,
    });
    broken = false;
    await assert.rejects(server.replica.appends.append({ value: null }), {
      code: "STORAGE_FAILED",
      notAppended: true,
    });
    assert.equal(server.replica.partitions.default.highWatermark, 1);
    assert.equal((await server.replica.reader().read(0, 10)).length, 1);
  });
});

test("after a restart, deleted records stay deleted, and the retention rule is kept", async () => {
  await withDirectory(async (directory) => {
    const rule = { retentionBytes: 5_000, retentionMs: 0 };
    let lowest: number;
    {
      await using server = await open(directory);
      await fill(server);
      await server.replica.retention.removeBefore(DEFAULT_TARGET, 100);
      lowest = server.replica.partitions.default.lowestOffset;
      assert.equal(lowest, 100);
      await server.replica.retention.set(rule);
      await server.replica.appends.append({ value: null });
      await assert.rejects(server.replica.reader().read(99, 10), { code: "OFFSET_OUT_OF_RANGE" });
    }
    await using server = await open(directory);
    assert.ok(server.log.entries.firstIndex > 1, "segments were deleted");
    assert.equal(server.replica.partitions.default.lowestOffset, lowest);
    const { retentionBytes, retentionMs } = server.log.control.logStart;
    assert.deepEqual({ retentionBytes, retentionMs }, rule);
    assert.equal((await readAll(server)).length, 161 - lowest);
  });
});

test("a batch with an erased record is still recognised as a duplicate", async () => {
  await withDirectory(async (directory) => {
    await using server = await open(directory);
    const { replica } = server;
    const stamp = { ...(await replica.appends.createProducer("p")), sequence: 0 };
    const secret = { value: bytesOf("secret") };
    const other = { value: bytesOf("other") };
    await replica.appends.append(secret, { stamp });
    await replica.appends.append(other, { stamp: { ...stamp, sequence: 1 } });
    await replica.eraser.eraseRecords({ topic: "default", partition: 0 }, { from: 0, to: 1 });
    for (let round = 0; round < 2; round++) {
      const again = await replica.appends.append(secret, { stamp });
      assert.deepEqual([again.baseOffset, again.duplicate], [0, true]);
      // Also when the content has left the disk.
      await server.log.retention.reclaim.run();
    }
    const changed = replica.appends.append(secret, { stamp: { ...stamp, sequence: 1 } });
    await assert.rejects(changed, { code: "SEQUENCE_GAP" });
  });
});
