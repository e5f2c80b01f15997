import { below, type Random } from "../../src/base/index.ts";
import type { Fleet } from "../cluster/fleet.ts";
import type { Host } from "../cluster/host.ts";

const KiB = 1_024;
const BYTES_PER_SECOND = [1_000_000, 2_000_000] as const;
/** With less, a leader among fast followers rightly resigns during its first large write. */
const LEADER_BYTES_PER_SECOND = 3_000_000;
const ROUND_TRIP_MS = [0, 0, 20] as const;
const BATCH_BYTES = [24 * KiB, 64 * KiB, 192 * KiB] as const;
/** For each principal and each of its client ids, the number of connections. */
const SHAPES: readonly (readonly (readonly number[])[])[] = [
  [[1]],
  [[8]],
  [[1, 1, 1, 1]],
  [[5, 1]],
  [[3, 3], [1]],
  [[4], [1], [1]],
];
const BOTTLENECKS = [
  "the leader's disk",
  "the followers' disks",
  "all links",
  "all disks",
] as const;

/** The load of a greedy writer, and the resource that it saturates. */
export interface Backfill {
  readonly bottleneck: (typeof BOTTLENECKS)[number];
  readonly bytesPerSecond: number;
  /** Added to the network's own latency. */
  readonly roundTripMs: number;
  /** The server to which the writer is connected. */
  readonly host: Host;
  readonly batchBytes: number;
  readonly shape: (typeof SHAPES)[number];
}

/** Consecutive numbers give all bottlenecks. */
export function drawBackfill(number: number, random: Random, fleet: Fleet): Backfill {
  const pick = <T>(of: readonly T[]): T => of[below(random, of.length)] as T;
  const leader = fleet.leader() as Host;
  const bottleneck = BOTTLENECKS[number % BOTTLENECKS.length] as Backfill["bottleneck"];
  return {
    bottleneck,
    bytesPerSecond:
      bottleneck === "the leader's disk" ? LEADER_BYTES_PER_SECOND : pick(BYTES_PER_SECOND),
    roundTripMs: pick(ROUND_TRIP_MS),
    host: pick([leader, pick(fleet.machines.filter((host) => host !== leader))]),
    batchBytes: pick(BATCH_BYTES),
    shape: pick(SHAPES),
  };
}

export function applyBottleneck(backfill: Backfill, fleet: Fleet): void {
  const { bottleneck, bytesPerSecond, roundTripMs } = backfill;
  fleet.world.note(`limit on ${bottleneck}`, bytesPerSecond, roundTripMs);
  fleet.network.addedDelayMs = roundTripMs / 2;
  if (bottleneck === "all links") fleet.network.bytesPerSecond = bytesPerSecond;
  for (const host of fleet.machines) {
    const own = host === fleet.leader() ? "the leader's disk" : "the followers' disks";
    if (bottleneck === own || bottleneck === "all disks") host.throttleDisk(bytesPerSecond);
  }
}

export function removeBottleneck(fleet: Fleet): void {
  fleet.network.addedDelayMs = 0;
  fleet.network.bytesPerSecond = Infinity;
  for (const host of fleet.machines) host.throttleDisk(Infinity);
}

export function describeBackfill(backfill: Backfill): string {
  const { bottleneck, bytesPerSecond, roundTripMs, host, batchBytes, shape } = backfill;
  const limit = `${bytesPerSecond} bytes/s on ${bottleneck}, ${roundTripMs} ms more for a round trip`;
  return `${limit}, and batches of ${batchBytes} bytes at ${host.name} over the connections ${JSON.stringify(shape)}`;
}
