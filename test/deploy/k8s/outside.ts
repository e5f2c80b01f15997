/** kcat on a host outside of Kubernetes, with TLS and a password. */
import assert from "node:assert/strict";
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { once } from "node:events";
import { createWriteStream } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { type Lab, OUTSIDE, until } from "./lab.ts";

export const KAFKA_USER = "reports";
export const KAFKA_TOPIC = "outside";
const BETWEEN_RECORDS_MS = 20;
/** Records that must get through before the failure, and again after it. */
const RECORDS = 100;
/** kcat reads its input in blocks, so short lines would wait there. */
const LINE_BYTES = 256;

export interface KafkaAccess {
  readonly brokers: readonly string[];
  readonly caFile: string;
  readonly password: string;
}

/** Runs one idempotent producer and one member of a group across `failure`, and checks the topic. */
export async function useKafka(
  lab: Lab,
  access: KafkaAccess,
  failure: () => Promise<void>,
): Promise<string> {
  const kcat = async (args: readonly string[], as = access): Promise<string> =>
    (await lab.command("ip", [...kcatOutside(as), ...args])).stdout;
  await until("all brokers are listed", async () => {
    const { brokers } = JSON.parse(await kcat(["-L", "-J"])) as { brokers: { name: string }[] };
    assert.deepEqual(brokers.map(({ name }) => name).sort(), access.brokers);
    return true;
  });
  await assert.rejects(kcat(["-L"], { ...access, password: "wrong" }), /SASL authentication error/);
  await assert.rejects(kcat(["-C", "-e", "-t", "default"]), /Topic authorization failed/);

  const start = (name: string, ...args: readonly string[]): ChildProcessWithoutNullStreams => {
    // Without -E, kcat ends at errors from which its library recovers.
    const child = spawn("ip", [...kcatOutside(access), "-E", ...args]);
    child.stderr.pipe(createWriteStream(join(lab.folder, "logs", `kcat-${name}`)));
    return child;
  };
  const consumer = start("consumer", "-u", "-o", "beginning", "-G", "readers", KAFKA_TOPIC);
  const consumed = new Set<number>();
  createInterface(consumer.stdout).on("line", (line) => consumed.add(Number(line)));
  const producer = start("producer", "-P", "-t", KAFKA_TOPIC, "-X", "enable.idempotence=true");
  const producerEnded = once(producer, "close");
  let sent = 0;
  const send = (): boolean => producer.stdin.write(`${String(sent++).padEnd(LINE_BYTES)}\n`);
  const sending = setInterval(send, BETWEEN_RECORDS_MS);
  const untilConsumed = (count: number): Promise<true> =>
    until(`the group has ${count} records`, () => Promise.resolve(consumed.size >= count));
  try {
    await untilConsumed(RECORDS);
    await failure();
    await untilConsumed(sent + RECORDS);
    clearInterval(sending);
    producer.stdin.end();
    assert.deepEqual(await producerEnded, [0, null], "kcat delivered every record");
    await untilConsumed(sent);
  } finally {
    clearInterval(sending);
    for (const child of [producer, consumer]) child.kill();
  }
  const stored = (await kcat(["-C", "-e", "-t", KAFKA_TOPIC])).trimEnd().split("\n").map(Number);
  assert.deepEqual(stored, [...Array(sent).keys()]);
  return `kcat produced ${sent} records; the topic has each once and in order, and the group got all`;
}

/** The arguments of `ip`. */
function kcatOutside({ brokers, caFile, password }: KafkaAccess): string[] {
  const settings = [
    ...["security.protocol=SASL_SSL", `ssl.ca.location=${caFile}`, "sasl.mechanism=SCRAM-SHA-256"],
    ...[`sasl.username=${KAFKA_USER}`, `sasl.password=${password}`],
  ];
  const flags = settings.flatMap((setting) => ["-X", setting]);
  return ["netns", "exec", OUTSIDE, "kcat", "-b", brokers.join(","), ...flags];
}
