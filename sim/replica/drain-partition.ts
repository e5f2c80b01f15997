import type { TopicPartition } from "../../src/base/index.ts";
import { recordsAt } from "../../src/cluster/replica/index.ts";
import type { Holding } from "../checkers/index.ts";
import { drain, type Play } from "../harness/index.ts";
import type { DiskMachine } from "./machine.ts";

const DRAIN_MS = 30_000;
const REPAIR_MS = 100;

/** Reads a whole partition from each machine. Undefined if that takes too long. */
export function drainPartition(
  play: Play,
  machines: readonly DiskMachine[],
  partition: TopicPartition,
): Promise<Holding[] | undefined> {
  const readers = machines.map(({ replicaId, replica }) => {
    const records = replica && recordsAt(replica, partition);
    return { replicaId, served: replica && records && replica.reader(records) };
  });
  const pause = (): Promise<void> =>
    new Promise((resolve) => void play.world.after(REPAIR_MS, resolve));
  return play.answer(drain(readers, pause), DRAIN_MS);
}
