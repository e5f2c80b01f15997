/** The CPU time that client and server need to enqueue jobs and to handle them, against the last release. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { CONCURRENCY } from "../../peers/queues/loads.ts";
import { Child } from "../../processes/child.ts";
import type { JobCalls } from "../../processes/job-calls-process.ts";
import { NO_REGRESSION, RELEASE, unpackRelease } from "../../support/release.ts";
import { ratedAgainst, type RowResult } from "../../support/result.ts";
import { pairsOf, type Row, type RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { type Paired, paired, withRanges } from "../../support/statistics.ts";

const STEPS = ["enqueue", "handle"] as const;
type Step = (typeof STEPS)[number];

const JOBS = 16_000;
const WARM_UP_ROUNDS = 2;
/** A round varies by a fifth, so the usual five pairs cannot resolve a difference of 5 %. */
const PAIRS = 21;

interface Side {
  readonly server: AgentServer;
  readonly client: Child;
}

async function run(context: RowContext): Promise<RowResult[]> {
  const agentUrl = unpackRelease(join(context.directory, "release"));
  return [
    ...(await compare(context, "without ids", agentUrl)),
    ...(await compare(context, "with ids", agentUrl)),
  ];
}

/** The release's server is used through the release's client. */
async function compare(
  context: RowContext,
  calls: JobCalls,
  agentUrl: string,
): Promise<RowResult[]> {
  const startServer = (name: string, url?: string): Promise<AgentServer> => {
    const folder = join(context.directory, `${name} ${calls}`);
    mkdirSync(folder);
    return AgentServer.start(folder, {}, undefined, url);
  };
  await using ourServer = await startServer("ours");
  await using theirServer = await startServer("theirs", agentUrl);
  const clientUrl = new URL("../client/index.js", agentUrl).href;
  await using ourClient = await Child.start("job-calls-process", [ourServer.address]);
  await using theirClient = await Child.start("job-calls-process", [
    theirServer.address,
    clientUrl,
  ]);
  await Promise.all([ourClient.call("open", calls), theirClient.call("open", calls)]);

  const jobs = JOBS / (context.quick ? 8 : 1);
  const pairs: Record<Step, Paired[]> = { enqueue: [], handle: [] };
  for (let round = -WARM_UP_ROUNDS; round < (context.quick ? pairsOf(context) : PAIRS); round++) {
    for (const step of STEPS) {
      const value = await microsPerJob({ server: ourServer, client: ourClient }, step, jobs);
      const limit = await microsPerJob({ server: theirServer, client: theirClient }, step, jobs);
      if (round >= 0) pairs[step].push(paired(value, limit));
    }
  }
  const note = `CPU time per job of client and server; ${jobs} jobs a round, ${CONCURRENCY} at a time`;
  return STEPS.map((step) => {
    const row = `${step} ${calls}, CPU time, against ${RELEASE}`;
    return ratedAgainst({ row, unit: "us", note }, withRanges(pairs[step]), NO_REGRESSION);
  });
}

async function microsPerJob({ server, client }: Side, step: Step, jobs: number): Promise<number> {
  const micros = async (): Promise<number> =>
    (await server.cpuMicros()) + ((await client.call("cpuMicros")) as number);
  const before = await micros();
  await client.call(step, jobs);
  return ((await micros()) - before) / jobs;
}

export const row: Row = { run };
