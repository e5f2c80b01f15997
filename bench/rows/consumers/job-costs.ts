/** Compares the CPU time that two pairs of client and server need to enqueue jobs, and to handle them. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { CONCURRENCY } from "../../peers/queues/loads.ts";
import { Child } from "../../processes/child.ts";
import type { JobCalls } from "../../processes/job-calls-process.ts";
import { ratedAgainst, type RowResult } from "../../support/result.ts";
import { pairsOf, type RowContext } from "../../support/row.ts";
import { AgentServer } from "../../support/servers.ts";
import { type Paired, paired, withRanges } from "../../support/statistics.ts";

const STEPS = ["enqueue", "handle"] as const;
type Step = (typeof STEPS)[number];

const JOBS = 16_000;
const WARM_UP_ROUNDS = 2;
/** A round varies by a fifth, so the usual five pairs cannot resolve a difference of 5 %. */
const PAIRS = 21;

interface Version {
  readonly calls: JobCalls;
  /** The `proglog/agent` of a release, whose client is then used too. */
  readonly agentUrl?: string;
}

interface Comparison {
  readonly ours: Version;
  readonly theirs: Version;
  readonly rows: Readonly<Record<Step, string>>;
  readonly ratioMax: number;
}

interface Side {
  readonly server: AgentServer;
  readonly client: Child;
}

export async function compareJobCosts(
  context: RowContext,
  { ours, theirs, rows, ratioMax }: Comparison,
): Promise<RowResult[]> {
  const startServer = (name: string, { calls, agentUrl }: Version): Promise<AgentServer> => {
    const folder = join(context.directory, `${name} ${calls}`);
    mkdirSync(folder);
    return AgentServer.start(folder, {}, undefined, agentUrl);
  };
  await using ourServer = await startServer("ours", ours);
  await using theirServer = await startServer("theirs", theirs);
  await using ourClient = await startClient(ourServer, ours);
  await using theirClient = await startClient(theirServer, theirs);
  await Promise.all([ourClient.call("open", ours.calls), theirClient.call("open", theirs.calls)]);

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
  return STEPS.map((step) =>
    ratedAgainst({ row: rows[step], unit: "us", note }, withRanges(pairs[step]), {
      is: "<=",
      bound: ratioMax,
    }),
  );
}

function startClient({ address }: AgentServer, { agentUrl }: Version): Promise<Child> {
  const release = agentUrl === undefined ? [] : [new URL("../client/index.js", agentUrl).href];
  return Child.start("job-calls-process", [address, ...release]);
}

async function microsPerJob({ server, client }: Side, step: Step, jobs: number): Promise<number> {
  const micros = async (): Promise<number> =>
    (await server.cpuMicros()) + ((await client.call("cpuMicros")) as number);
  const before = await micros();
  await client.call(step, jobs);
  return ((await micros()) - before) / jobs;
}
