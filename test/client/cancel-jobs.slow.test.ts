/** `cancelJobs` and `jobCounts` beside followers, backlog limits, retention and a full disk. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../src/clients/node/index.ts";
import { realDisk } from "../../src/storage/log/index.ts";
import { PATIENT, startCluster, until } from "../support/cluster.ts";
import { startServer } from "../support/server.ts";

const GROUP = "mailer";
const NO_RETRY = { retry: { attemptsMax: 1 } };
const NONE = { waiting: 0, delayed: 0, active: 0, retrying: 0, dead: 0 };

test("through a follower, a cancellation frees the backlog and retention without a worker", async (t) => {
  const cluster = await startCluster(t, 3, {
    settings: { fsync: "relaxed" },
    optionsFor: () => ({ timing: PATIENT }),
  });
  const leader = await cluster.untilLed();
  const follower = cluster.agents.find((each) => each !== leader) ?? assert.fail();
  const http = async (path: string, body?: object): Promise<unknown> => {
    const init = body && { method: "POST", body: JSON.stringify(body) };
    const headers = { "content-type": "application/json" };
    return (await fetch(`http://${follower.rpcAddress}${path}`, { headers, ...init })).json();
  };
  await using client = connect(leader.rpcAddress, NO_RETRY);
  const retention = { ms: 1, keepUnfinished: true };
  await client.createTopic("mails", { backlogBytesMax: 10_000, retention });
  await client.createGroup(GROUP, { topic: "mails" });
  const mails = client.topic("mails").typed<string>();
  await mails.produce("x".repeat(11_000));
  await assert.rejects(mails.produce("a"), { code: "RESOURCE_EXHAUSTED" });
  assert.deepEqual(await http(`/v1/jobs/counts?topic=mails&group=${GROUP}`), {
    ...NONE,
    waiting: 1,
  });
  const request = { group: GROUP, state: "waiting" };
  assert.deepEqual(await http("/v1/jobs/cancel-all?topic=mails", request), { cancelled: 1 });
  await mails.produce("a");
  await until(
    async () => (await client.topic("mails").offsets()).lowest === 1,
    "nothing is deleted",
  );
  assert.deepEqual(await mails.jobCounts(GROUP), { ...NONE, waiting: 1 });
  assert.equal(await mails.cancelJobs(GROUP, { state: "waiting" }), 1);
});

test("on a full disk, jobs are counted and cancelled", async (t) => {
  let freeBytes = 2 ** 40;
  const disk = { ...realDisk, free: () => Promise.resolve(freeBytes) };
  const agent = await startServer(t, { fsync: "relaxed" }, { disk });
  await using client = connect(agent.rpcAddress, NO_RETRY);
  const mails = client.topic("mails", { create: true });
  const dead = await mails.produce({ value: "dead" });
  const options = { attempts: 1, follow: false, onError: () => undefined };
  await mails.consumer(GROUP, options).run(() => assert.fail());
  await mails.waitForJob(GROUP, dead);
  await mails.produce({ value: "waiting" });
  await mails.produce({ value: "delayed" }, { delayMs: 3_600_000, jobId: "a" });
  const { reserveBytes } = (await client.status()).disk;
  const fill = async (fraction: number): Promise<void> => {
    freeBytes = reserveBytes * fraction;
    await until(async () => (await client.status()).disk.freeBytes === freeBytes);
    await assert.rejects(mails.produce({ value: "more" }), /disk/);
  };
  await fill(1 / 2);
  assert.deepEqual(await mails.jobCounts(GROUP), { ...NONE, waiting: 1, delayed: 1, dead: 1 });
  assert.equal(await mails.cancelJobs(GROUP, { state: "delayed" }), 1);
  await fill(1 / 8);
  assert.equal(await mails.cancelJobs(GROUP, { state: "waiting" }), 1);
  assert.equal(await mails.cancelJobs(GROUP, { state: "dead" }), 1);
  assert.deepEqual(await mails.jobCounts(GROUP), NONE);
});
