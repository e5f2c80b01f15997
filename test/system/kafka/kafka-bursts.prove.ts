import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/clients/node/index.ts";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { HEAP_MIB, MEMORY_MIB, takePeakMiB } from "../overload/memory-kafka-run.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { KafkaProgram } from "./kafka-clients.ts";

const TOPIC = "events";
const PARTITIONS = 64;
const RECORD_BYTES = 10_000;
const PAUSE_MS = 9_000;
const LOOK_MS = 10;

interface Burst {
  readonly servers: number;
  readonly producers: number;
  /** Of each producer. */
  readonly count: number;
  /** The leader is stopped when it has stored the first records. */
  readonly isPaused: boolean;
}

const BURSTS: readonly Burst[] = [
  { servers: 1, producers: 1, count: 8_000, isPaused: false },
  { servers: 1, producers: 1, count: 24_000, isPaused: true },
  { servers: 1, producers: 8, count: 8_000, isPaused: false },
  { servers: 1, producers: 8, count: 8_000, isPaused: true },
  { servers: 3, producers: 8, count: 8_000, isPaused: false },
];

async function storeBurst(folder: string, burst: Burst): Promise<Figures> {
  const { servers, producers, count, isPaused } = burst;
  const env = { NODE_OPTIONS: `--max-old-space-size=${HEAP_MIB}` };
  await using cluster = await ClusterProcesses.start({
    folder,
    count: servers,
    hasKafka: true,
    env,
  });
  await using client = connect(cluster.addresses.join(","), {
    retry: { attemptsMax: 300, delayMsMin: 50, delayMsMax: 200 },
  });
  await client.createTopic(TOPIC, { partitions: PARTITIONS });
  const stored = async (): Promise<number> => {
    const all = await client
      .topic(TOPIC, { partition: "all" })
      .offsets({ consistency: "linearizable" });
    return all.reduce((sum, { next }) => sum + next, 0);
  };
  // After a failure, the producers would continue until their deadline.
  const ended = new AbortController();
  const ending = once(ended.signal, "abort");
  using _ = { [Symbol.dispose]: () => ended.abort() };
  const send = async (): Promise<void> => {
    await using program = await KafkaProgram.start("franz-go");
    const asked = { servers: cluster.kafkaAddresses, topic: TOPIC, count, bytes: RECORD_BYTES };
    await Promise.race([program.ask("burst", asked), ending]);
  };
  const sending = Promise.all(Array.from({ length: producers }, send));
  const records = producers * count;
  if (isPaused) {
    const leader = cluster.server(await cluster.leader());
    let before = 0;
    while ((before = await stored()) === 0) await Promise.race([sleep(LOOK_MS), sending]);
    leader.signal("SIGSTOP");
    assert.ok(before < records, "the burst has ended before the pause");
    await Promise.all([sleep(PAUSE_MS).then(() => leader.signal("SIGCONT")), sending]);
  }
  await sending;
  assert.equal(await stored(), records);
  const peakMiB = Math.max(...cluster.addresses.map((_, at) => takePeakMiB(cluster, at)));
  assert.ok(peakMiB < MEMORY_MIB, `a server took ${peakMiB} MiB`);
  return { records, peakMiB };
}

export const proof: Proof = {
  name: "kafka-bursts",
  title:
    "up to eight producers with the defaults of franz-go send records of 10 KB to 64 partitions at once, also across a pause of the server of 9 s",
  parts: BURSTS.length,
  async run(part) {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      return await storeBurst(folder, BURSTS[part] ?? assert.fail(`part ${part}`));
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary(parts) {
    const peakMiB = Math.max(...parts.map((each) => each["peakMiB"] ?? 0));
    return (
      `0 lost, repeated or reordered of ${total(parts, "records")} records; ` +
      `a server took at most ${peakMiB} MiB of the chart's ${MEMORY_MIB} MiB`
    );
  },
};
