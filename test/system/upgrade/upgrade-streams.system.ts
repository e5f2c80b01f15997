/** Lone jobs between the clients and servers of the last release and this version. Clients keep their streams open. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { streamBurstMs } from "../../../src/clients/node/limits.ts";
import { makeFolder } from "../../support/program.ts";
import { until } from "../../support/until.ts";
import { AgentProcess } from "../support/agent.ts";
import { clientOf, installRelease, PRESENT } from "./upgrade.ts";

const JOBS = 6;

for (const isClientNew of [true, false]) {
  const pair = isClientNew
    ? "this client and a released server"
    : "a released client and this server";

  test(`${pair} run lone jobs, and the server stops without waiting for a stream`, async (t) => {
    const folder = makeFolder(t);
    const older = installRelease(folder);
    const { main } = isClientNew ? older : PRESENT;
    const flags = ["--access-log", "all"];
    await using server = new AgentProcess({ dataDir: join(folder, "data"), main, flags });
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

    const codesOf = (method: string): string[] =>
      server.stderr
        .split("\n")
        .filter((line) => line.includes(method))
        .map((line) => /grpc\.code\W+(\w+)/.exec(line)?.[1] ?? "");
    const inFlight = async (method: string): Promise<boolean> => {
      const metrics = await (await fetch(`http://${await server.ready}/metrics`)).text();
      return new RegExp(`^proglog_calls_in_flight.*"${method}".* 1$`, "m").test(metrics);
    };
    await until(async () => {
      await events.produce({ value: "x" });
      await events.produce({ value: "x" }, { delayMs: 3_600_000 });
      return (await inFlight("ScheduleStream")) && inFlight("ProduceGroups");
    });
    server.signal("SIGTERM");
    assert.equal(await server.ended, 0);
    // The server has ended them itself. The client would end them with OK, and a closed connection with CANCELLED.
    for (const method of ["ScheduleStream", "ProduceGroups"]) {
      assert.equal(codesOf(method).at(-1), "UNAVAILABLE", method);
    }
  });
}
