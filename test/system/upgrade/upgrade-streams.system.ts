/** Lone jobs between the clients and servers of the last release and this version. Clients keep their streams open. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { streamBurstMs } from "../../../src/clients/node/limits.ts";
import { makeFolder } from "../../support/program.ts";
import { AgentProcess } from "../support/agent.ts";
import { clientOf, installRelease, PRESENT } from "./upgrade.ts";

const JOBS = 6;

for (const isClientNew of [true, false]) {
  const pair = isClientNew
    ? "this client and a released server"
    : "a released client and this server";

  test(`${pair} run lone jobs, and the server shuts down while the client is connected`, async (t) => {
    const folder = makeFolder(t);
    const older = installRelease(folder);
    const { main } = isClientNew ? older : PRESENT;
    await using server = new AgentProcess({ dataDir: join(folder, "data"), main });
    const client = await clientOf(isClientNew ? PRESENT : older, await server.ready);
    t.after(() => client.close());
    await client.createTopic("jobs");
    await client.createTopic("events");
    const jobs = client.topic("jobs");
    const events = client.topic("events");
    const handled: string[] = [];
    const errors: unknown[] = [];
    const consumer = jobs.consumer("g", { onError: (error) => void errors.push(error) });
    const running = consumer.run((record) => void handled.push(record.text()));
    const values = Array.from({ length: JOBS }, (_, at) => String(at));
    for (const [at, value] of values.entries()) {
      // Some calls follow each other closely, and others come after a pause.
      if (at % 2 === 1) await sleep(2 * streamBurstMs);
      const job = await jobs.produce({ value }, { jobId: value });
      assert.equal((await jobs.waitForJob("g", job)).state, "finished");
      await events.produce({ value }, { delayMs: 3_600_000 });
      assert.equal((await events.produce({ value })).offset, at);
    }
    await Promise.all([consumer.close(), running]);
    assert.deepEqual([handled, errors], [values, []]);
    assert.equal((await client.delayed("events")).count, JOBS);

    server.signal("SIGTERM");
    assert.equal(await server.ended, 0);
  });
}
