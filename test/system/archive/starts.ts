/** A single server without a disk of its own, as in a container that is replaced again and again. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { EXIT } from "../../../src/cli/exit-codes.ts";
import { connect } from "../../../src/clients/node/index.ts";
import type { Figures } from "../../prove/proof.ts";
import { AgentProcess } from "../support/agent.ts";
import type { Lab } from "./lab.ts";
import { untilArchived } from "./lab.ts";

const RECORDS_OF_START = 30;

/**
 * Each start has an empty directory and another name. It must find all records, and the consumer's progress. After
 * each `overlapEvery` starts, the former server still runs, and must end when it notices the new one.
 */
export async function startFromEmpty(
  lab: Lab,
  starts: number,
  overlapEvery: number,
): Promise<Figures> {
  const archive = ["--archive", lab.location("single"), "--archive-restore"];
  const written: string[] = [];
  const readyMs: number[] = [];
  let former: AgentProcess | undefined;
  try {
    for (let start = 1; start <= starts; start++) {
      const dataDir = lab.newDirectory();
      const begunMs = performance.now();
      const flags = [...archive, "--node-name", `start-${start}`, "--segment-bytes", "64KiB"];
      const server = new AgentProcess({ dataDir, flags, env: lab.env });
      await using running = former;
      former = server;
      const address = await server.ready;
      readyMs.push(performance.now() - begunMs);
      if (running !== undefined) await assertDeposed(running);
      await server.explain(() => work(address, written));
      if (start % overlapEvery === 0) {
        await untilArchived(address);
        continue;
      }
      server.signal("SIGTERM");
      assert.equal(await server.ended, 0, server.stderr);
      former = undefined;
      rmSync(dataDir, { recursive: true });
    }
  } finally {
    await former?.[Symbol.asyncDispose]();
  }
  await lab.run("archive", "verify", lab.location("single"));
  const medianMs = Math.round(readyMs.toSorted((a, b) => a - b)[starts >> 1] ?? 0);
  return { starts, records: written.length, medianMs, lastMs: Math.round(readyMs.at(-1) ?? 0) };
}

async function assertDeposed(server: AgentProcess): Promise<void> {
  await using client = connect(await server.ready, { timeoutMs: 2_000 });
  // It may have noticed already.
  await client.produce({ value: "lost" }).catch(() => undefined);
  await server.says(/another server has taken over/);
  assert.equal(await server.ended, EXIT.configuration, server.stderr);
}

async function work(address: string, written: string[]): Promise<void> {
  await using client = connect(address);
  await client.createTopic("jobs", { ifMissing: true });
  const jobs = client.topic("jobs");
  const found: string[] = [];
  for await (const record of jobs.records()) found.push(record.text());
  assert.deepEqual(found, written);
  assert.equal((await client.offsets()).next, 0);
  const handled: string[] = [];
  for await (const job of jobs.consumer("workers", { follow: false })) handled.push(job.text());
  assert.deepEqual(handled, written.slice(-RECORDS_OF_START));
  for (let count = 0; count < RECORDS_OF_START; count++) {
    const value = `job ${written.length}`.padEnd(500);
    await jobs.produce({ value });
    written.push(value);
  }
}
