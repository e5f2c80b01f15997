import { logSource } from "../../archive/index.ts";
import type { PackSource } from "../../archive/index.ts";
import { ProducerTable } from "../../replica/index.ts";
import type { DataLog } from "../data-log.ts";

/** The log of a data directory as the source of an archive. `barrier` is a read barrier of its cluster. */
export function packSourceOf(
  { log, directory }: DataLog,
  barrier: (signal?: AbortSignal) => Promise<void>,
): PackSource {
  return logSource(log, {
    clusterId: () => directory.meta.clusterId,
    newState: () => new ProducerTable(),
    barrier,
  });
}
