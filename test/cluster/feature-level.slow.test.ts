/** The base level in a cluster of whole servers, some of which simulate other releases. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { AgentOptions } from "../../src/agent/index.ts";
import { BASE_LEVEL, Deferred } from "../../src/base/index.ts";
import type { ProglogError } from "../../src/base/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { startCluster, until } from "../support/cluster.ts";
import { hearing } from "../support/heard.ts";

const LOW = BASE_LEVEL - 1;
const OLD: AgentOptions = { release: { baseLevel: LOW, supportedLevel: LOW } };
const HELD: AgentOptions = { release: { baseLevel: LOW, heldLevel: LOW } };

function filesIn(folder: string): Map<string, Buffer> {
  const paths = readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name));
  return new Map(paths.map((path) => [path, readFileSync(path)]));
}

test("a first job id, quota and cancellation succeed while one of three servers is offline", async (t) => {
  const cluster = await startCluster(t, 3);
  const leader = await cluster.untilLed();
  await cluster.agents.find((agent) => agent !== leader)?.close();
  await using client = connect(`ipv4:${leader.rpcAddress}`, { retry: { attemptsMax: 1 } });
  await client.createTopic("jobs");
  const jobs = client.topic("jobs");
  const add = () => jobs.produce({ value: "once" }, { jobId: "1" });
  assert.deepEqual([(await add()).duplicate, (await add()).duplicate], [false, true]);
  await client.setQuota({ user: "ann", producerByteRate: 1 });
  assert.equal((await client.quotas()).length, 1);
  const queue = await client.queue("mail");
  const job = await queue.add("hello");
  assert.equal(await queue.cancel(job), true);
  assert.equal((await queue.get(job))?.state, "cancelled");
});

for (const [kind, older, advice] of [
  ["support", OLD, /stop all servers, upgrade them, then start them again$/],
  ["allow", HELD, /--feature-level-max is 8 on [ab], .* remove that setting/],
] as const) {
  test(`a server among servers that do not ${kind} the base level says what to do, and changes no file`, async (t) => {
    const options = [older, older, older];
    const cluster = await startCluster(t, 3, { optionsFor: (at) => options[at] ?? {} });
    const append = async () => (await cluster.untilLed()).commitLog.append({ value: null }, {});
    await append();
    await cluster.untilEven();
    const third = cluster.agents[2] ?? assert.fail();
    await third.close();
    const before = filesIn(third.dataDir);

    const failure = new Deferred<ProglogError>();
    options[2] = { onFailure: (error) => failure.resolve(error) };
    const upgraded = await cluster.start(2);
    const { code, message } = await failure.promise;
    assert.equal(code, "CONFIGURATION");
    assert.match(message, advice);
    await upgraded.close();
    assert.deepEqual(filesIn(third.dataDir), before);
    await append();

    await Promise.all(cluster.agents.map((agent) => agent.close()));
    options.length = 0;
    for (const at of [0, 1, 2]) await cluster.start(at);
    await until(() =>
      cluster.agents.every(
        ({ replica, commitLog }) =>
          replica.levels.current === BASE_LEVEL && commitLog.highWatermark === 2,
      ),
    );
  });
}

test("a server that was left out of an upgrade gets no entries, and does not stop the others", async (t) => {
  const options = [OLD, OLD, OLD];
  const cluster = await startCluster(t, 3, { optionsFor: (at) => options[at] ?? {} });
  await Promise.all(cluster.agents.map((agent) => agent.close()));
  const own = hearing();
  const others = hearing();
  const failures: unknown[] = [];
  options.fill({ observer: others.observer, onFailure: (error) => failures.push(error) });
  options[2] = { ...OLD, observer: own.observer };
  for (const at of [0, 1]) await cluster.start(at);
  const leader = await cluster.untilLed();
  const { replica } = await cluster.start(2);
  const advises = ({ reason }: { reason?: unknown }) => /upgrade proglog/.test(String(reason));
  // Each side logs the reason for the connections that it opens.
  await own.told("peer.connection-ended", advises);
  await others.told("peer.connection-ended", advises);
  await leader.commitLog.append({ value: null }, {});
  assert.deepEqual([replica.levels.current, replica.leader, failures], [LOW, undefined, []]);
});
