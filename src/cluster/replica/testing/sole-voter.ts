import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { soleVoter } from "#base";
import { Log } from "#storage/log";
import type { Disk } from "#storage/log";
import type { ReplicaOptions } from "../options.ts";
import { ProducerTable } from "../producers/producers.ts";
import { Replica } from "../replica.ts";
import { fixtureOptions } from "./harness.ts";

/** Runs `work` with a sole voter whose log is on the disk. */
export async function withReplica(
  work: (replica: Replica, log: Log) => Promise<void>,
  options: Partial<ReplicaOptions> = {},
  disk?: Disk,
): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), "proglog-topics-"));
  const { producers = new ProducerTable(), clock } = options;
  const log = await Log.open({
    directory,
    state: producers,
    scrubBytesPerSecond: 0,
    freeBytesMin: 0,
    fsync: false,
    initial: { configuration: soleVoter({ replicaId: 7, name: "one" }), vote: 7 },
    ...(clock !== undefined && { clock }),
    ...(disk !== undefined && { disk }),
  });
  const replica = await Replica.start({ ...fixtureOptions, log, producers, ...options });
  try {
    await work(replica, log);
  } finally {
    await replica.close();
    await log.close();
    await rm(directory, { recursive: true });
  }
}
