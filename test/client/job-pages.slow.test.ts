/** What an admin page asks about jobs: records, priorities, finished jobs and delayed jobs by id, through both clients. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import * as browser from "../../src/clients/browser/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import type { Topic } from "../../src/clients/node/index.ts";
import { startServer, succeeds } from "../support/server.ts";

const GROUP = "mailer";
const LATER = { delayMs: 3_600_000 };
const MIB = 2 ** 20;
const ONCE = { attempts: 1, follow: false, onError: () => undefined };

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const list: T[] = [];
  for await (const item of items) list.push(item);
  return list;
}

async function start(t: TestContext, kind: "node" | "browser") {
  const { rpcAddress } = await startServer(t, { fsync: "relaxed" });
  const client = connect(rpcAddress, { recordBytesMax: 8 * MIB });
  t.after(() => client.close());
  const settings = { "max.message.bytes": String(8 * MIB) };
  await client.createTopic("jobs", { priorities: true, settings });
  const admin = kind === "node" ? client : browser.connect(`http://${rpcAddress}`);
  return { client, admin, rpcAddress, jobs: admin.topic("jobs") as Topic };
}

for (const kind of ["node", "browser"] as const) {
  test(`${kind}: a job has its record and its priority in every state`, async (t) => {
    const { client, jobs } = await start(t, kind);
    const shown = async (jobId: string) => {
      const { state, priority, record } = await jobs.jobState(GROUP, { jobId }, { record: true });
      return `${state} ${priority} ${record?.keyText()} ${record?.text()}`;
    };
    const listed = async (state: "waiting" | "dead" | "finished") =>
      (await all(jobs.jobs(GROUP, { state }))).map((job) => `${job.record.text()} ${job.priority}`);
    await jobs.produce({ key: "k", value: "a" }, { jobId: "a", priority: "low" });
    await jobs.produce({ key: "k", value: "b" }, { jobId: "b", priority: "high" });
    await jobs.produce({ key: "k", value: "c" }, { jobId: "c" });
    await jobs.produce({ key: "k", value: "d" }, { jobId: "d", priority: "high", ...LATER });
    assert.deepEqual([await shown("a"), await shown("d")], ["waiting low k a", "waiting high k d"]);
    assert.deepEqual(await listed("waiting"), ["b high", "c normal", "a low", "d high"]);
    assert.ok(!("record" in (await jobs.jobState(GROUP, { jobId: "a" }))));

    await jobs.consumer(GROUP, ONCE).run(({ jobId }) => assert.notEqual(jobId, "b"));
    await jobs.waitForJob(GROUP, { jobId: "b" });
    assert.deepEqual([await shown("a"), await shown("b")], ["finished low k a", "dead high k b"]);
    assert.deepEqual(await listed("dead"), ["b high"]);
    assert.deepEqual(await listed("finished"), ["c normal", "a low"]);
    await jobs.retryJob(GROUP, { jobId: "b" });
    assert.equal(await shown("b"), "waiting high k b");
    await jobs.consumer(GROUP, ONCE).run(() => undefined);
    assert.deepEqual(await listed("finished"), ["c normal", "b high", "a low"]);
    assert.equal(await shown("e"), "unknown undefined undefined undefined");

    const large = await client.topic("jobs").produce({ value: new Uint8Array(2 * MIB) });
    const { record } = await jobs.jobState(GROUP, large, { record: true });
    assert.equal(record?.value?.length, 2 * MIB);
  });

  test(`${kind}: delayed jobs are changed by their jobId, and a string is rejected`, async (t) => {
    const { admin, jobs } = await start(t, kind);
    const job = { jobId: 7 };
    const add = () => jobs.produce({ value: "x" }, { ...job, ...LATER });
    const stateOf = async () => (await jobs.jobState(GROUP, job)).state;
    const first = await add();
    await assert.rejects(jobs.pending("7"), /use pending\(\{ jobId \}\)/);
    await assert.rejects(jobs.reschedule("7", LATER), /use reschedule\(\{ jobId \}\)/);
    await assert.rejects(jobs.tryCancel("7"), /use tryCancel\(\{ jobId \}\)/);
    await assert.rejects(jobs.cancel("7"), /use cancel\(\{ jobId \}\)/);
    await jobs.cancel("8");
    const { id, jobId } = (await jobs.pending(job)) ?? assert.fail();
    assert.deepEqual([id, jobId], [first.id, "7"]);
    assert.equal((await all(admin.pendingRecords("jobs")))[0]?.jobId, "7");
    const [listed = assert.fail()] = await all(jobs.jobs(GROUP, { state: "waiting" }));
    const queued = await admin.jobPage(GROUP, { topic: "jobs", state: "waiting", only: "queued" });
    assert.deepEqual(queued.jobs, []);

    await jobs.cancel(job);
    assert.equal(await stateOf(), "cancelled");
    await jobs.cancel(await add());
    assert.equal(await stateOf(), "cancelled");
    await Promise.all([add(), jobs.cancel(job)]);
    assert.equal(await stateOf(), "cancelled");
    await add();
    assert.equal(await jobs.reschedule(listed, { delayMs: 0 }), false);
    assert.deepEqual([await jobs.tryCancel(job), await jobs.tryCancel(job)], [true, false]);
    await add();
    assert.equal(await jobs.reschedule(job, { delayMs: 0 }), true);
    const released = await jobs.jobState(GROUP, job);
    assert.equal(released.offset, 0);
    assert.equal(await jobs.reschedule(released, LATER), false);
    await assert.rejects(jobs.cancel({}), { code: "INVALID_ARGUMENT" });
    await assert.rejects(jobs.cancel(""), { code: "INVALID_ARGUMENT" });
  });
}

test("a typed topic decodes a job's record", async (t) => {
  const { jobs } = await start(t, "node");
  const typed = jobs.typed<{ to: string }>();
  const recordOf = async (jobId: string) =>
    (await typed.jobState(GROUP, { jobId }, { record: true })).record;
  await typed.produce({ to: "ada" }, { jobId: "valid", ...LATER });
  await jobs.produce({ value: "{" }, { jobId: "invalid" });
  const valid = await recordOf("valid");
  assert.deepEqual(valid?.isValid && valid.value, { to: "ada" });
  assert.equal((await recordOf("invalid"))?.isValid, false);
});

test("proglog topic pending shows the jobId", async (t) => {
  const { jobs, rpcAddress } = await start(t, "node");
  const { id } = await jobs.produce({ value: "x" }, { jobId: "cart-7", ...LATER });
  const pending = (...args: string[]) =>
    succeeds(["topic", "pending", "jobs", ...args, "--address", rpcAddress]);
  assert.match(await pending(), /job id[^]*cart-7/i);
  assert.match(await pending(id), /job id: cart-7/);
});
