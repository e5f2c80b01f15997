/** Runs many consumers, each in its own group, against one cluster while a fault occurs. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../../src/clients/node/index.ts";
import type { Client } from "../../../../src/clients/node/index.ts";
import { OFFSET_COMMIT } from "../../../../src/protocols/kafka/messages/index.ts";
import type { Figures } from "../../../prove/proof.ts";
import { KafkaClient } from "../../../support/kafka-client.ts";
import { raisePriority } from "../../../support/program.ts";
import { FOLLOWER, FollowerCluster, LEADER } from "./follower-cluster.ts";
import { untilReadReplicas } from "./follower-faults.ts";
import type { FollowerFault } from "./follower-faults.ts";
import { FIRST_OFFSET, FollowerReader, PARTITIONS } from "./follower-reader.ts";
import type { ReaderPlan } from "./follower-reader.ts";

const APPEND_PAUSE_MS = 500;
/** The limit for a consumer with the manual's settings. */
const STALL_MS_MAX = 90_000;
/** Some effects of a fault come late, such as the removal of a dead broker from Metadata. */
const AFTERMATH_MS = 15_000;
/** Twice the time for which the leader keeps a consumer that has come back to it. */
const SETTLE_MS_MAX = 60_000;
const START_PAUSE_MS_MAX = 1_000;
const START_MS_MAX = 180_000;
const POLL_MS = 200;
const PARTITION_INDEXES = Array.from({ length: PARTITIONS }, (_, partition) => partition);

/** Returns each consumer's longest stall in seconds. For a consumer that need not resume, it can be a lower bound. */
export async function readThroughFault(
  fault: FollowerFault,
  plans: readonly ReaderPlan[],
  folder: string,
): Promise<Figures> {
  // The readers lower their priority again. Their start would otherwise starve the servers, and cause an election.
  raisePriority();
  await using cluster = await FollowerCluster.start(folder, fault.readReplicas);
  await using client = connect(cluster.processes.addresses.join());
  await client.createTopic("orders", { partitions: PARTITIONS });
  await using writer = new Writer(client);
  await waitFor(() => writer.next >= FIRST_OFFSET, START_MS_MAX);
  await commitFirstOffsets(cluster, plans);
  await untilReadReplicas(cluster, fault.readReplicas.length - 1);

  const readers = new Map<string, FollowerReader>();
  for (const [at, tap] of cluster.taps.entries()) {
    tap.onResponse = (clientId, response) => readers.get(clientId)?.noteResponse(at, response);
  }
  try {
    // One at a time, so that none of them times out while all start.
    for (const plan of plans) {
      const reader = new FollowerReader(plan, cluster.kafkaAddresses);
      readers.set(plan.name, reader);
      await waitFor(() => reader.allSources.size > 0, START_PAUSE_MS_MAX);
    }
    return await observe(fault, cluster, writer, [...readers.values()]);
  } finally {
    await Promise.all([...readers.values()].map((reader) => reader[Symbol.asyncDispose]()));
  }
}

async function observe(
  fault: FollowerFault,
  cluster: FollowerCluster,
  writer: Writer,
  readers: readonly FollowerReader[],
): Promise<Figures> {
  const started = writer.next;
  const isReady = (reader: FollowerReader): boolean =>
    reader.next > started && isInPlace(reader, LEADER);
  await waitFor(() => readers.every(isReady), START_MS_MAX);
  assert.equal(await cluster.processes.leader(), LEADER, "the leader changed before the fault");
  assertNone(readers, (reader) => {
    if (!isReady(reader)) return "it does not read at the expected server";
    return (
      reader.plan.source === "leader" && reader.allSources.size > 1 && "it read from a follower"
    );
  });

  const from = writer.next;
  await fault.cause(cluster);
  await sleep(AFTERMATH_MS);
  const goal = writer.next;
  const stallMsOf = (reader: FollowerReader): number => reader.stallMs(writer.acknowledgedMs, from);
  await waitFor(
    () => readers.every((reader) => reader.next > goal || stallMsOf(reader) > STALL_MS_MAX),
    2 * STALL_MS_MAX,
  );
  const figures = Object.fromEntries(
    readers.map((reader) => [reader.plan.name, Math.round(stallMsOf(reader) / 1_000)]),
  );

  const leader = await cluster.processes.leader();
  const isSettled = (reader: FollowerReader): boolean => {
    const { plan, sources } = reader;
    if (!plan.mustResume) return true;
    if (fault.leavesFollower === false || plan.source === "leader") {
      return sources.every((source) => source === leader);
    }
    return (
      fault.leavesFollower === undefined || !plan.isRedirectedAgain || isInPlace(reader, leader)
    );
  };
  await waitFor(() => readers.every(isSettled), SETTLE_MS_MAX);
  assertNone(readers, (reader) => {
    const { plan, violations } = reader;
    if (violations.length > 0) return violations.slice(0, 3).join("; ");
    if (!plan.mustResume) return false;
    const msMax = (plan.source === "spread" ? fault.spreadStallMsMax : undefined) ?? STALL_MS_MAX;
    if (reader.next <= goal || stallMsOf(reader) > msMax) {
      return `it stalled for ${Math.round(stallMsOf(reader))} ms`;
    }
    return !isSettled(reader) && "it does not read at the expected server after the fault";
  });
  return figures;
}

function isInPlace({ plan, sources }: FollowerReader, leader: number): boolean {
  return PARTITION_INDEXES.every((partition) => {
    const source = sources[partition];
    if (plan.source === "spread") return source !== undefined && source !== leader;
    return source === (plan.source === "rack" ? FOLLOWER : leader);
  });
}

/** Fails with a report on each consumer that has a problem. */
function assertNone(
  readers: readonly FollowerReader[],
  problemOf: (reader: FollowerReader) => string | false,
): void {
  const reports = readers.flatMap((reader) => {
    const { plan, next, sources, application } = reader;
    const problem = problemOf(reader);
    if (problem === false) return [];
    const state = `It is at offset ${next}, and its last records came from servers ${sources.join()}.`;
    return [`${plan.name}: ${problem}. ${state}\n${application.stderr.slice(-1_000)}`];
  });
  if (reports.length > 0) assert.fail(reports.join("\n"));
}

/** Resolves when the condition is true, or after the time limit. */
async function waitFor(isSo: () => boolean, msMax: number): Promise<void> {
  const endMs = performance.now() + msMax;
  while (!isSo() && performance.now() < endMs) await sleep(POLL_MS);
}

async function commitFirstOffsets(
  { taps }: FollowerCluster,
  plans: readonly ReaderPlan[],
): Promise<void> {
  using kafka = await KafkaClient.open(taps[LEADER]?.address ?? "");
  const partitions = PARTITION_INDEXES.map((partitionIndex) => ({
    partitionIndex,
    committedOffset: FIRST_OFFSET,
    committedMetadata: "",
  }));
  for (const { name } of plans) {
    const request = { groupId: name, topics: [{ name: "orders", partitions }] };
    const { topics } = await kafka.ask(OFFSET_COMMIT, 5, request);
    assert.ok(topics[0]?.partitions.every(({ errorCode }) => errorCode === 0));
  }
}

/** Appends records with the value `partition:offset` to all partitions, at a low rate. */
class Writer implements AsyncDisposable {
  /** When all partitions had the record at each offset. */
  readonly acknowledgedMs: number[] = [];
  readonly #running: Promise<void>;
  #isOver = false;

  constructor(client: Client) {
    this.#running = this.#run(client);
  }

  get next(): number {
    return this.acknowledgedMs.length;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isOver = true;
    await this.#running;
  }

  async #run(client: Client): Promise<void> {
    while (!this.#isOver) {
      const offset = this.next;
      const appends = PARTITION_INDEXES.map(async (partition) => {
        const topic = client.topic("orders", { partition });
        assert.equal((await topic.produce({ value: `${partition}:${offset}` })).offset, offset);
      });
      await Promise.all(appends);
      this.acknowledgedMs.push(performance.now());
      await sleep(APPEND_PAUSE_MS);
    }
  }
}
