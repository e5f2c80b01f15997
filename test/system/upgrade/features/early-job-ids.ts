/** Job ids need 0.8.0 on all servers. Until then they are rejected, while delays work. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { limits } from "../../../../src/base/index.ts";
import * as browser from "../../../../src/clients/browser/index.ts";
import { connect } from "../../../../src/clients/node/index.ts";
import { until } from "../../kafka/tools/until.ts";
import type { ClusterProcesses } from "../../support/cluster.ts";
import type { Part, Scene } from "./feature.ts";

const TOPIC = "mails";
const RECORD = { value: "job" };
const LATER = { delayMs: 3_600_000 };

export function earlyJobIds({ cluster, client }: Scene): Part {
  const jobs = client.topic(TOPIC, { create: true });
  const delay = (id: string) =>
    until("a delay is accepted", () => jobs.produce(RECORD, { id, ...LATER }));
  let early: Awaited<ReturnType<typeof delay>> | undefined;
  return {
    async afterRollback() {
      await assertReleaseLacksIds(cluster.addresses[await cluster.leader()] ?? assert.fail());
      early = await delay("early");
    },
    lastUpgrade: {
      step: () => delay("during"),
      async afterUpgrade(_, rest) {
        if (rest.length === 1) await assertIdsRejected(cluster);
      },
      async finish() {
        const first = await until("a jobId is accepted", () =>
          jobs.produce(RECORD, { jobId: "a" }),
        );
        assert.deepEqual([first.offset, (await client.delayed(TOPIC)).count], [0, 2]);
        assert.equal((await jobs.jobState("g", early ?? assert.fail())).state, "unknown");
        assert.equal((await jobs.jobState("g", await delay("late"))).state, "waiting");
      },
    },
  };
}

/** Each server rejects a `jobId`, whatever its version. */
async function assertIdsRejected(cluster: ClusterProcesses): Promise<void> {
  for (const [at, address] of cluster.addresses.entries()) {
    await using only = cluster.only(at);
    for (const options of [{ jobId: "a" }, { jobId: "a", ...LATER }]) {
      await assert.rejects(only.topic(TOPIC).produce(RECORD, options), /upgrade all servers/);
      const overHttp = browser.connect(`http://${address}`).topic(TOPIC);
      await assert.rejects(overHttp.produce(RECORD, options), /upgrade all servers|job_id/);
    }
  }
}

/** A leader of 0.7.0 rejects job ids, ignores progress, and cannot name delayed jobs. */
async function assertReleaseLacksIds(leader: string): Promise<void> {
  await using node = connect(leader);
  const web = browser.connect(`http://${leader}`);
  const upgrade = /jobId .*newer than 0\.7\.0/;
  for (const [name, client] of Object.entries({ node, web })) {
    await client.createTopic(name);
    const jobs = client.topic(name) as browser.HttpLog;
    for (const others of [{}, { delayMs: 0 }, { dedupeId: "a" }]) {
      await assert.rejects(jobs.produce(RECORD, { jobId: "a", ...others }), upgrade);
    }
    const result = await jobs.produce(RECORD, { dedupeId: "a" });
    assert.deepEqual(await jobs.waitForJob("g", result), { state: "unknown" });
    await assert.rejects(jobs.jobState("g", { jobId: "a" }), upgrade);
    await assert.rejects(jobs.waitForJob("g", { jobId: "a" }), upgrade);
    await assert.rejects(jobs.cancelJob("g", { offset: 0 }), { code: "UNKNOWN_METHOD" });
    await jobs.consumer("g", { follow: false }).run(async (record) => {
      record.progress(1);
      await sleep(2 * limits.jobProgressMs);
    });
    assert.equal((await jobs.jobState("g", { offset: 0 })).state, "finished");
    const chaining = jobs
      .consumer("h")
      .run((record) => record.produce(name, RECORD, { jobId: "b" }));
    await assert.rejects(chaining, upgrade);
    assert.equal((await jobs.offsets()).next, 1);
  }
}
