/** `PROVE_JOBS=20000` makes the queue smaller. */
import assert from "node:assert/strict";
import { LimitedServer } from "../support/limited-server.ts";
import { connect } from "../../../src/clients/node/index.ts";
import { inFolder } from "../../prove/folder.ts";
import { type Figures, type Proof, total } from "../../prove/proof.ts";

const JOBS = Number(process.env["PROVE_JOBS"] ?? 1_000_000);
const LIMIT_MIB = 1_024;
const JOBS_PER_CALL = 5_000;
const PADDING = "x".repeat(80);
const NONE = { waiting: 0, delayed: 0, active: 0, retrying: 0, dead: 0 };

interface Data {
  readonly number: number;
  readonly padding: string;
}

/** Runs one step on a new process of the server, and returns that process's peak memory in MiB. */
async function peakOf(folder: string, step: (address: string) => Promise<void>): Promise<number> {
  await using server = await LimitedServer.start(folder, "server", LIMIT_MIB, []);
  await step(server.address);
  server.assertRunning();
  assert.ok(server.peakMiB > 0 && server.peakMiB < LIMIT_MIB, `${server.peakMiB} MiB`);
  return Math.ceil(server.peakMiB);
}

async function fillAndRestart(folder: string): Promise<Figures> {
  /** The number of the first job of each call, by its id. */
  const samples = new Map<string, number>();
  const addedMiB = await peakOf(folder, async (address) => {
    await using client = connect(address, { timeoutMs: 120_000 });
    const queue = await client.queue<Data>("jobs");
    for (let from = 0; from < JOBS; from += JOBS_PER_CALL) {
      const length = Math.min(JOBS_PER_CALL, JOBS - from);
      const added = await queue.addAll(
        Array.from({ length }, (_, at) => ({ data: { number: from + at, padding: PADDING } })),
      );
      samples.set(added[0]?.id ?? assert.fail(), from);
    }
    assert.deepEqual(await queue.counts(), { ...NONE, waiting: JOBS });
  });

  const restartedMiB = await peakOf(folder, async (address) => {
    await using client = connect(address, { timeoutMs: 120_000 });
    const queue = await client.queue<Data>("jobs");
    assert.deepEqual(await queue.counts(), { ...NONE, waiting: JOBS });
    for (const [id, number] of samples) {
      const job = await queue.get(id);
      assert.deepEqual([job?.state, job?.data?.number], ["waiting", number]);
      assert.equal((await queue.add({ number, padding: "" }, { id })).duplicate, true);
    }
    await using _worker = queue.work(() => undefined, { concurrency: 64 });
    const [first = assert.fail(), second = first] = samples.keys();
    assert.equal((await queue.wait(second, { timeoutMs: 120_000 })).state, "finished");
  });
  return { jobs: JOBS, addedMiB, restartedMiB };
}

export const proof: Proof = {
  name: "million-jobs",
  title: "A million waiting jobs with generated ids fit a server with 1 GiB, also after a crash.",
  parts: 1,
  run: () => inFolder(fillAndRestart),
  summary: (parts) =>
    `With ${total(parts, "jobs")} jobs, the server peaked at ${total(parts, "addedMiB")} MiB, ` +
    `and at ${total(parts, "restartedMiB")} MiB after the crash.`,
};
