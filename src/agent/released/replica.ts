/** `startReplica` in the shape that released programs use. */
import type { Replica } from "#cluster/replica";
import { startReplica } from "../data-log.ts";
import { realDataLogOf, type ReleasedDataLog } from "./log.ts";

/** Starts the replica of an opened log. All appends go through it, with or without a server. */
export function startReleasedReplica(
  data: ReleasedDataLog,
  options: Parameters<typeof startReplica>[1],
): Promise<Replica> {
  return startReplica(realDataLogOf(data), options);
}
