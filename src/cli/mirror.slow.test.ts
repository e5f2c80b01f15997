import assert from "node:assert/strict";
import { test } from "node:test";
import { beginCli, runCli, startServer } from "../../test/support/server.ts";
import {
  BATCH_CODEC,
  BATCH_OVERHEAD_BYTES,
  encodeBatch,
  ProglogError,
  replaceRecords,
} from "#base";
import { connect } from "#clients/node";
import { FakeLogServer } from "../clients/node/testing/fake-log-server.ts";
import { oversizedBatch } from "./copied-record.ts";
import * as baseLimits from "../base/limits.ts";
import { PartitionMirror } from "./mirror/partition-mirror.ts";

async function valuesAt(address: string): Promise<string[]> {
  await using client = connect(address);
  const values: string[] = [];
  for await (const { value } of client.records()) values.push(Buffer.from(value ?? []).toString());
  return values;
}

test("mirror copies all records, resumes where it stopped, and follows new ones", async (t) => {
  const from = await startServer(t);
  const to = await startServer(t);
  const args = ["mirror", "--from", from.rpcAddress, "--to", to.rpcAddress];
  const append = (value: string) => from.commitLog.append({ value: Buffer.from(value) }, {});
  for (const value of ["a", "b", "c"]) await append(value);
  const first = await runCli([...args, "--until-end", "--json"]);
  assert.deepEqual(first, { code: 0, stdout: '{"from":0,"next":3}\n', stderr: "" });
  assert.deepEqual(await valuesAt(to.rpcAddress), ["a", "b", "c"]);
  const nothing = await runCli([...args, "--until-end", "--json"]);
  assert.equal(nothing.stdout, '{"from":3,"next":3}\n');

  const run = beginCli(args);
  await run.says(/mirroring from offset 3/);
  const arrived = new Promise<void>((resolve) => {
    to.commitLog.onCommit(() => {
      if (to.commitLog.highWatermark === 5) resolve();
    });
  });
  await append("d");
  await append("e");
  await arrived;
  run.signal("SIGINT");
  const { code, stderr } = await run.ended;
  assert.equal(code, 0);
  assert.match(stderr, /mirrored 2 records, up to offset 5/);
  assert.deepEqual(await valuesAt(to.rpcAddress), ["a", "b", "c", "d", "e"]);
});

test("mirror resumes at the right offset if a server is behind its leader", async (t) => {
  const from = await startServer(t);
  const to = await startServer(t);
  const args = [
    "mirror",
    "--from",
    from.rpcAddress,
    "--to",
    to.rpcAddress,
    "--until-end",
    "--json",
  ];
  for (const value of ["a", "b"]) await from.commitLog.append({ value: Buffer.from(value) }, {});
  assert.equal((await runCli(args)).code, 0);
  for (const { replica } of [to, from]) {
    const records = replica.partitions.default;
    // Like a follower that learns of the last record only by asking the leader.
    Object.defineProperty(records, "highWatermark", { value: 1, configurable: true });
    replica.readBarrier = () => {
      Reflect.deleteProperty(records, "highWatermark");
      return Promise.resolve();
    };
    const { stdout, stderr } = await runCli(args);
    assert.equal(stdout, '{"from":2,"next":2}\n', stderr);
  }
  assert.deepEqual(await valuesAt(to.rpcAddress), ["a", "b"]);
});

test("mirror resumes after a record with the time -1, which Kafka clients can send", async (t) => {
  const from = await startServer(t);
  const to = await startServer(t);
  const timeless = encodeBatch([{ value: Buffer.from("a") }], { nowMs: -1 });
  await from.commitLog.appendBatch(timeless, {});
  const args = ["mirror", "--from", from.rpcAddress, "--to", to.rpcAddress, "--until-end"];
  assert.equal((await runCli(args)).code, 0);
  await from.commitLog.append({ value: Buffer.from("b") }, {});
  const { code, stderr } = await runCli(args);
  assert.equal(code, 0, stderr);
  assert.deepEqual(await valuesAt(to.rpcAddress), ["a", "b"]);
});

test("a log that no longer begins at 0 needs --shift, at every start", async (t) => {
  const from = await startServer(t);
  const to = await startServer(t);
  const args = ["mirror", "--from", from.rpcAddress, "--to", to.rpcAddress, "--until-end"];
  const append = (value: string) => from.commitLog.append({ value: Buffer.from(value) }, {});
  for (const value of ["a", "b", "c"]) await append(value);
  await runCli(["cluster", "delete-before", "1", "--address", from.rpcAddress]);
  const unshifted = await runCli(args);
  assert.equal(unshifted.code, 1);
  assert.match(unshifted.stderr, /set --shift 1 to mirror the remaining records/);
  const shifted = [...args, "--shift", "1"];
  assert.match((await runCli(shifted)).stderr, /mirroring from offset 1\n/);
  await append("d");
  assert.match((await runCli(shifted)).stderr, /mirroring from offset 3\n/);
  assert.deepEqual(await valuesAt(to.rpcAddress), ["b", "c", "d"]);
  // The record to compare is deleted in the source, which is no reason to reject the mirror.
  await runCli(["cluster", "delete-before", "4", "--address", from.rpcAddress]);
  assert.equal((await runCli(shifted)).code, 0);
});

test("a mirror continues after erasures, and reports records that were deleted before it had them", async (t) => {
  const from = await startServer(t);
  const to = await startServer(t);
  const args = ["mirror", "--from", from.rpcAddress, "--to", to.rpcAddress, "--until-end"];
  const append = (value: string) => from.commitLog.append({ value: Buffer.from(value) }, {});
  const change = (...words: string[]) =>
    runCli(["cluster", ...words, "--address", from.rpcAddress]);
  for (const value of ["a", "b"]) await append(value);
  assert.equal((await runCli(args)).code, 0);
  for (const value of ["c", "d"]) await append(value);
  // The last record that was copied, and one that was not.
  assert.match(
    (await change("erase", "1", "3")).stdout,
    /^default, partition 0: the content of offsets 1 to 2 is erased/,
  );
  const again = await runCli(args);
  assert.equal(again.code, 0, again.stderr);
  assert.deepEqual(await valuesAt(to.rpcAddress), ["a", "b", "", "d"]);
  for (const value of ["e", "f"]) await append(value);
  await change("delete-before", "5");
  assert.match((await runCli(args)).stderr, /deleted before they were copied.* --shift 5/);
});

test("a target with other records is rejected, whether it is longer or shorter", async (t) => {
  const from = await startServer(t);
  const to = await startServer(t);
  const args = ["mirror", "--from", from.rpcAddress, "--to", to.rpcAddress, "--until-end"];
  await to.commitLog.append({ value: Buffer.from("mine") }, {});
  const longer = await runCli(args);
  assert.equal(longer.code, 1);
  assert.match(longer.stderr, /the target is not a mirror of the source/);
  for (const value of ["a", "b", "c"]) {
    await from.commitLog.append({ value: Buffer.from(value) }, {});
  }
  for (const shift of ["0", "1"]) {
    const refused = await runCli([...args, "--shift", shift]);
    assert.equal(refused.code, 1);
    assert.match(
      refused.stderr,
      /differs from the source record: the target is not a mirror of the source/,
    );
  }
  assert.deepEqual(await valuesAt(to.rpcAddress), ["mine"]);
});

test(
  "a failed append ends mirror, even if the source has no new records",
  {
    timeout: 30_000,
  },
  async () => {
    await using from = await FakeLogServer.start();
    await using to = await FakeLogServer.start();
    from.add("the last one for long");
    to.onBatch = (batch) => batch.fail(new ProglogError("PERMISSION_DENIED", "not any more"));
    const args = ["mirror", "--from", from.address, "--to", to.address];
    const { code, stderr } = await runCli(args);
    assert.equal(code, 1);
    assert.match(stderr, /not any more/);
  },
);

test("two processes with different producer names copy no record twice", async (t) => {
  const from = await startServer(t);
  const to = await startServer(t);
  const args = ["mirror", "--from", from.rpcAddress, "--to", to.rpcAddress];
  // Different names give two producers, like one name with two certificates.
  const runs = ["one", "two"].map((name) => beginCli([...args, "--name", name]));
  for (const run of runs) await run.says(/mirroring from offset 0/);
  const arrived = new Promise<void>((resolve) => {
    to.commitLog.onCommit(() => {
      if (to.commitLog.highWatermark >= 5) resolve();
    });
  });
  const values = ["a", "b", "c", "d", "e"];
  for (const value of values) await from.commitLog.append({ value: Buffer.from(value) }, {});
  const ended = runs.map(async (run) => ({ run, ...(await run.ended) }));
  const loser = await Promise.race(ended);
  assert.equal(loser.code, 1);
  assert.match(loser.stderr, /another client is appending to the mirror/);
  await arrived;
  for (const run of runs) if (run !== loser.run) run.signal("SIGINT");
  assert.deepEqual((await Promise.all(ended)).map(({ code }) => code).sort(), [0, 1]);
  assert.deepEqual(await valuesAt(to.rpcAddress), values);
});

test(
  "an append of another client to the mirror ends mirror with an error",
  { timeout: 30_000 },
  async (t) => {
    const from = await startServer(t);
    const to = await startServer(t);
    const run = beginCli(["mirror", "--from", from.rpcAddress, "--to", to.rpcAddress]);
    await run.says(/mirroring from offset 0/);
    await to.commitLog.append({ value: Buffer.from("foreign") }, {});
    await from.commitLog.append({ value: Buffer.from("a") }, {});
    const { code, stderr } = await run.ended;
    assert.equal(code, 1);
    assert.match(
      stderr,
      /another client is appending to the mirror, .*the next offset is 1, but the append expected 0/,
    );
  },
);

test("the same log as source and target is an error", { timeout: 30_000 }, async (t) => {
  const { rpcAddress, commitLog } = await startServer(t);
  const run = beginCli(["mirror", "--from", rpcAddress, "--to", rpcAddress]);
  await run.says(/mirroring from offset 0/);
  await commitLog.append({ value: Buffer.from("a") }, {});
  const { code, stderr } = await run.ended;
  assert.equal(code, 1);
  assert.match(stderr, /--from and --to refer to the same log/);
  assert.equal(commitLog.highWatermark, 1);
});

test("a failed append before an oversized record is an error", async () => {
  await using from = await FakeLogServer.start();
  await using to = await FakeLogServer.start();
  const batch = oversizedBatch({ value: new Uint8Array(baseLimits.recordBytesMax + 1) }, "it");
  from.add("a");
  from.addBatch(batch);
  to.onBatch = (each) => {
    each.fail(new ProglogError("PERMISSION_DENIED", "not any more"));
  };
  const args = ["mirror", "--from", from.address, "--to", to.address, "--until-end"];
  const { code, stderr } = await runCli(args);
  assert.equal(code, 1);
  assert.match(stderr, /not any more/);
});

test("mirror keeps the offsets of a batch with a gap, and repeats an append without an answer", async (t) => {
  await using from = await FakeLogServer.start();
  const batch = encodeBatch([{ value: Buffer.from("a") }], { nowMs: 1_000 });
  // The last offset delta.
  new DataView(batch.buffer, batch.byteOffset).setInt32(23, 2);
  from.addBatch(replaceRecords(batch, batch.subarray(BATCH_OVERHEAD_BYTES), BATCH_CODEC.none));
  from.add("b");
  await using source = connect(from.address);
  await using mirrored = connect((await startServer(t)).rpcAddress);
  const target = mirrored.topic("copy", { create: true });
  const produceBatches = target.produceBatches.bind(target);
  const calls = t.mock.method(target, "produceBatches");
  calls.mock.mockImplementationOnce(async (batches, offset) => {
    await produceBatches(batches, offset);
    throw new ProglogError("UNAVAILABLE", "the connection broke");
  });
  const mirror = new PartitionMirror(
    { source, target, shift: 0, shiftFlag: String, isCompacted: () => Promise.resolve(false) },
    "mirror",
  );
  await mirror.copy({ follow: false, isComplete: true, signal: t.signal });
  const copied: string[] = [];
  for await (const record of target.records()) copied.push(`${record.offset} ${record.text()}`);
  assert.deepEqual([copied, mirror.copied], [["0 a", "3 b"], 2]);
});
