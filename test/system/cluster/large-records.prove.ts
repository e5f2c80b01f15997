import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import kafkajs from "kafkajs";
import { connect } from "../../../src/clients/node/index.ts";
import { inFolder } from "../../prove/folder.ts";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { ClusterProcesses } from "../support/cluster.ts";

const RECORD_BYTES = 10_000_000;
/** For each of the three ports. */
const RECORDS = 15;
/** The chart gives the heap 60 % of 1 GiB. */
const MEMORY_MIB = 1_024;
const HEAP_MIB = 614;

async function run(folder: string): Promise<Figures> {
  const env = { NODE_OPTIONS: `--max-old-space-size=${HEAP_MIB}` };
  await using cluster = await ClusterProcesses.start({ folder, env, hasKafka: true });
  await using client = connect(cluster.addresses.join(","), { recordBytesMax: RECORD_BYTES });
  await client.createTopic("documents", { settings: { "max.message.bytes": "11000000" } });
  await client.createTopic("orders", { partitions: 3 });
  const kafka = new kafkajs.Kafka({
    brokers: cluster.kafkaAddresses.split(","),
    logLevel: kafkajs.logLevel.NOTHING,
  });
  const members = [0, 1, 2].map(() =>
    kafka.consumer({
      groupId: "billing",
      sessionTimeout: 6_000,
      heartbeatInterval: 500,
      maxWaitTimeInMs: 500,
    }),
  );
  const admin = kafka.admin();
  const sender = kafka.producer({ idempotent: true });
  let joins = 0;
  const state = async () => {
    const [group] = (await admin.describeGroups(["billing"])).groups;
    const ids = group?.members.map(({ memberId }) => memberId).sort();
    return { term: (await client.servers()).term, joins, ids };
  };
  const value = randomBytes(RECORD_BYTES);
  const write = async (): Promise<void> => {
    await using producer = client.topic("documents").producer({ bufferBytesMax: 6 * RECORD_BYTES });
    for (let count = 0; count < RECORDS; count++) await producer.send({ value });
    await producer.flush();
    await sender.connect();
    for (let count = 0; count < RECORDS; count++) {
      await sender.send({ topic: "documents", messages: [{ value }] });
    }
    const body = Buffer.from(JSON.stringify({ value_base64: value.toString("base64") }));
    for (let count = 0; count < RECORDS; count++) {
      const url = `http://${cluster.addresses[count % cluster.count]}/v1/records?topic=documents`;
      const answer = await fetch(url, { method: "POST", body });
      assert.ok(answer.ok, await answer.text());
    }
  };
  const read = async (): Promise<void> => {
    for await (const record of client
      .topic("documents")
      .records({ follow: true, limit: 3 * RECORDS })) {
      assert.ok(record.value !== null && value.equals(record.value));
    }
  };
  try {
    await Promise.all(
      members.map(async (member) => {
        member.on(member.events.GROUP_JOIN, () => (joins += 1));
        await member.subscribe({ topic: "orders" });
        await member.run({ eachMessage: () => Promise.resolve() });
      }),
    );
    const before = await state();
    assert.equal(before.ids?.length, members.length);
    const beganMs = performance.now();
    await Promise.all([write(), read()]);
    const seconds = (performance.now() - beganMs) / 1_000;
    const peakMiB = Math.max(
      ...cluster.addresses.map((_, at) => peakMiBOf(cluster.server(at).pid)),
    );
    assert.ok(peakMiB < MEMORY_MIB, `a server has used ${peakMiB} MiB`);
    assert.deepEqual(await state(), before);
    return { records: 3 * RECORDS, seconds, peakMiB };
  } finally {
    await Promise.all([admin, sender, ...members].map((each) => each.disconnect()));
  }
}

function peakMiBOf(pid: number | undefined): number {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  return Math.round(Number(/VmHWM:\s+(\d+)/.exec(status)?.[1]) / 1_024);
}

export const proof: Proof = {
  name: "large-records",
  title:
    "records of 10 MB through all ports of three servers with the chart's heap, beside a Kafka group",
  parts: 1,
  run: () => inFolder(run),
  summary: (parts) =>
    `${total(parts, "records")} records in ${total(parts, "seconds").toFixed(1)} s, without an election or a rebalance; at most ${total(parts, "peakMiB")} MiB in a server`,
};
