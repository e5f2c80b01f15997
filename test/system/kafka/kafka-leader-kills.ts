import assert from "node:assert/strict";
import { proglog } from "../support/agent.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { KafkaProgram } from "./kafka-clients.ts";

export const LOAD_CLIENTS = ["java", "confluent"] as const;
type LoadClient = (typeof LOAD_CLIENTS)[number];

export interface KafkaLeaderKills {
  /** For each client. */
  readonly acknowledged: Readonly<Record<LoadClient, number>>;
  /** The times from each kill until both clients have acknowledgements of the next leader, ascending. */
  readonly gapsMs: readonly number[];
}

const PARTITIONS = 3;
/** More than our programs have in flight, so that the next leader acknowledged some of them. */
export const ACKNOWLEDGEMENTS = 100;

/** A number that the client sent, with its place. */
type Sent = readonly [partition: number, offset: number, number: number];

interface LoadReport {
  readonly acknowledged: readonly Sent[];
  readonly failed: readonly string[];
  /** What a consumer of the same client received meanwhile. */
  readonly read: readonly Sent[];
}

/**
 * Repeatedly kills the leader of three servers, while an idempotent producer and a consumer of two Kafka
 * clients run, each with its own topic. A producer sends 0, 1, 2 and so on to the partitions in turn. Each
 * partition must then have exactly its numbers in their order, for the consumer and on each server.
 */
export async function killKafkaLeaders(folder: string, kills: number): Promise<KafkaLeaderKills> {
  await using java = await KafkaProgram.start("java");
  await using confluent = await KafkaProgram.start("confluent");
  const programs: Readonly<Record<LoadClient, KafkaProgram>> = { java, confluent };
  await using cluster = await ClusterProcesses.start({ folder, hasKafka: true });
  for (const topic of LOAD_CLIENTS) await startLoad(programs[topic], cluster, topic);
  const progress = (): Promise<unknown> =>
    Promise.all(
      LOAD_CLIENTS.map((name) => programs[name].ask("progress", { count: ACKNOWLEDGEMENTS })),
    );
  const gapsMs: number[] = [];
  for (let kill = 0; kill < kills; kill++) {
    await progress();
    const leader = await cluster.leader();
    const killedMs = performance.now();
    await cluster.end(leader, "SIGKILL");
    await progress();
    gapsMs.push(performance.now() - killedMs);
    await cluster.run(leader);
  }
  const acknowledged = { java: 0, confluent: 0 };
  for (const name of LOAD_CLIENTS) {
    acknowledged[name] = await stopLoad(programs[name], cluster, name);
  }
  return { acknowledged, gapsMs: gapsMs.sort((a, b) => a - b) };
}

/** Creates a topic, and starts the program's idempotent producer and its consumer. */
export async function startLoad(
  program: KafkaProgram,
  cluster: ClusterProcesses,
  topic: string,
): Promise<void> {
  const [address = ""] = cluster.addresses;
  await proglog(address, "topic", "create", topic, "--partitions", `${PARTITIONS}`);
  const from = Array.from({ length: PARTITIONS }, () => 0);
  await program.ask("load", { servers: cluster.kafkaAddresses, topic, from });
}

/** Ends the load, and checks the records of the consumer and of each server. Returns their count. */
export async function stopLoad(
  program: KafkaProgram,
  cluster: ClusterProcesses,
  topic: string,
): Promise<number> {
  const report = await program.ask<LoadReport>("stop");
  // The client repeats what a leader did not acknowledge, until another one does.
  assert.deepEqual(report.failed, [], topic);
  const count = report.acknowledged.length;
  assertWhole(`the producer of ${topic}`, report.acknowledged, count);
  assertWhole(`the consumer of ${topic}`, report.read, count);
  for (const at of cluster.addresses.keys()) {
    assertWhole(`server ${at}`, await readOwn(cluster, at, topic), count);
  }
  return count;
}

/**
 * Checks that each partition has its numbers below `count`, in their order and without gaps. So a lost, a
 * repeated and a misplaced record are all found.
 */
function assertWhole(source: string, sent: readonly Sent[], count: number): void {
  const next = Array.from({ length: PARTITIONS }, () => 0);
  for (const [partition, offset, number] of sent) {
    const expected = next[partition] ?? assert.fail(`partition ${partition}`);
    const found = `${source} has ${number} at offset ${offset} of partition ${partition}`;
    const wanted = expected * PARTITIONS + partition;
    if (offset !== expected || number !== wanted) {
      assert.fail(`${found}, and ${wanted} belongs at offset ${expected}`);
    }
    next[partition] = expected + 1;
  }
  assert.equal(sent.length, count, source);
}

async function readOwn(cluster: ClusterProcesses, at: number, topic: string): Promise<Sent[]> {
  await using client = cluster.only(at);
  const sent: Sent[] = [];
  for (let partition = 0; partition < PARTITIONS; partition++) {
    const records = client.topic(topic, { partition }).records({
      from: "start",
      consistency: "linearizable",
    });
    for await (const record of records) {
      sent.push([partition, record.offset, Number(record.text())]);
    }
  }
  return sent;
}
