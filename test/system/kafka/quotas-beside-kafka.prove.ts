import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { KAFKA_VERSION, kafkaClassPath } from "../../../bench/peers/kafka-jars.ts";
import { KafkaSetup } from "../../../bench/peers/kafka.ts";
import { inFolder } from "../../prove/folder.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { cleanEnvironment } from "../../support/program.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { javaArguments } from "./tools/java.ts";

/** Longer than Kafka's quota window of 11 s, so that neither broker's initial burst is measured. */
const WARM_UP_S = 15;
const MEASURED_S = 60;
const DEVIATION_PERCENT_MAX = 20;
const PROGRAM = join(import.meta.dirname, "clients", "QuotaWorkloads.java");
const WORKLOADS = ["steadyProducer", "manyProducers", "pausingConsumer", "readerAmongIdle"];

/** Returns each workload's rate in percent of its quota. The program waits for a broker that is starting. */
async function measure(folder: string, address: string): Promise<Figures> {
  const args = [address, String(WARM_UP_S), String(MEASURED_S)];
  const { stdout } = await promisify(execFile)(
    "java",
    javaArguments({ classPath: kafkaClassPath(), main: PROGRAM, args, folder }),
    { env: cleanEnvironment() },
  );
  return JSON.parse(stdout) as Figures;
}

async function measureKafka(folder: string): Promise<Figures> {
  const setup = await KafkaSetup.format(folder);
  await using _kafka = await setup.start();
  return await measure(folder, setup.address);
}

async function measureProglog(folder: string): Promise<Figures> {
  await using cluster = await ClusterProcesses.start({ folder, count: 1, hasKafka: true });
  return await measure(folder, cluster.kafkaAddresses);
}

export const proof: Proof = {
  name: "quotas-beside-kafka",
  title:
    "a steady producer, 50 producers, a pausing consumer and a reader among 200 idle consumers get " +
    `80 to 120 % of their quotas, or are as close to them as on Apache Kafka ${KAFKA_VERSION}`,
  parts: 1,
  async run() {
    const ours = await inFolder(measureProglog);
    const kafka = await inFolder(measureKafka);
    const figures: Record<string, number> = {};
    for (const name of WORKLOADS) {
      const percent = (figures[name] = ours[name] ?? assert.fail(name));
      const kafkaPercent = (figures[`${name}OnKafka`] = kafka[name] ?? assert.fail(name));
      const deviationMax = Math.max(DEVIATION_PERCENT_MAX, Math.abs(kafkaPercent - 100));
      assert.ok(Math.abs(percent - 100) <= deviationMax, JSON.stringify({ name, ours, kafka }));
    }
    return figures;
  },
  summary: ([figures = {}]) =>
    WORKLOADS.map(
      (name) => `${name} ${figures[name]} % (Kafka: ${figures[`${name}OnKafka`]} %)`,
    ).join(", "),
};
