import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { basename, join } from "node:path";
import { pathToFileURL } from "node:url";
import { installPackages } from "../../../bench/peers/programs.ts";
import { HOST } from "../../../bench/peers/queues/queue.ts";
import { SYSTEMS } from "../../../bench/peers/queues/systems.ts";
import { connect } from "../../../src/clients/node/index.ts";
import { inFolder } from "../../prove/folder.ts";
import { type Figures, type Proof, total } from "../../prove/proof.ts";
import { root } from "../../support/root.ts";
import { ClusterProcesses } from "../support/cluster.ts";

interface Queue {
  close?(): Promise<unknown>;
}

interface Scenario {
  readonly name: string;
  readonly run: (queue: Queue) => Promise<unknown>;
  readonly expected: unknown;
}

/** What the proof uses of the example's modules, which have no types. */
interface Untyped {
  readonly scenarios: readonly Scenario[];
  readonly openQueue: (connection: object, name: string) => Promise<Queue>;
}

async function compare(folder: string): Promise<Figures> {
  const example = join(folder, "example");
  const filter = (path: string): boolean => basename(path) !== "node_modules";
  cpSync(join(root, "examples", "job-queue"), example, { recursive: true, filter });
  const load = async (file: string): Promise<Untyped> =>
    (await import(pathToFileURL(join(example, file)).href)) as Untyped;

  await using redis = await SYSTEMS.BullMQ.startServer(folder);
  await installPackages(folder, SYSTEMS.BullMQ.packages);
  await using cluster = await ClusterProcesses.start({ folder });
  await using client = connect(cluster.addresses.join(","));
  const connections = { "queue-bullmq.mjs": { host: HOST, port: redis.port }, "queue.mjs": client };
  const { scenarios } = await load("scenarios.mjs");
  for (const [file, connection] of Object.entries(connections)) {
    const { openQueue } = await load(file);
    for (const [at, { name, run, expected }] of scenarios.entries()) {
      const queue = await openQueue(connection, `jobs-${at}`);
      const outcome = await run(queue).finally(() => queue.close?.());
      assert.deepEqual({ file, name, outcome }, { file, name, outcome: expected });
    }
  }
  return { scenarios: scenarios.length };
}

export const proof: Proof = {
  name: "bullmq",
  title: "The scenarios of examples/job-queue have the same outcomes on BullMQ and on a cluster.",
  parts: 1,
  minutesMax: 10,
  run: () => inFolder(compare),
  summary: (parts) => `${total(parts, "scenarios")} scenarios had equal outcomes.`,
};
