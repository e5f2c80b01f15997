import assert from "node:assert/strict";
import { connect } from "../../../src/clients/node/index.ts";
import { inFolder } from "../../prove/folder.ts";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { classPath, FLINK } from "./tools/install.ts";
import { JavaProcess, withOutput } from "./tools/java.ts";
import { until } from "./tools/until.ts";

const KILLS = 2;
const STEP_RECORDS = 500;

async function run(folder: string): Promise<Figures> {
  const path = await classPath(FLINK);
  const flags = ["--kafka-transaction-timeout-max", "1h"];
  await using cluster = await ClusterProcesses.start({ folder, flags, hasKafka: true });
  await using client = connect(cluster.addresses.join(","));
  for (const name of ["input", "output"]) await client.createTopic(name);
  await using flink = new JavaProcess({
    classPath: path,
    main: "Copy",
    args: [cluster.kafkaAddresses],
    folder,
  });
  await using producer = client.topic("input").producer();
  const output = client.topic("output");
  const sent: string[] = [];
  const send = async (last?: string): Promise<void> => {
    const values = Array.from({ length: STEP_RECORDS }, (_, at) => String(sent.length + at));
    if (last !== undefined) values.push(last);
    sent.push(...values);
    for (const value of values) await producer.send({ value });
    await producer.flush();
  };
  const assertCopied = async (): Promise<void> => {
    const copied = await until("the last record is committed", async () => {
      const values: string[] = [];
      for await (const record of output.records({ onIncomplete: () => undefined })) {
        values.push(record.text());
      }
      return values.at(-1) === sent.at(-1) ? values : undefined;
    });
    assert.deepEqual(copied, sent);
  };
  return await withOutput([flink], async () => {
    await send();
    await assertCopied();
    for (let kill = 1; kill <= KILLS; kill++) {
      const leader = await cluster.leader();
      await until("a transaction is open", async () => {
        await send();
        const { stable, next } = await output.offsets({ consistency: "linearizable" });
        return (stable ?? next) < next || undefined;
      });
      await cluster.end(leader, "SIGKILL");
      await send(kill === KILLS ? "fail" : undefined);
      await cluster.run(leader);
      await assertCopied();
    }
    await send();
    await assertCopied();
    return { kills: KILLS, records: sent.length };
  });
}

export const proof: Proof = {
  name: "kafka-flink",
  title:
    "Flink copies a topic exactly once, across `kill -9` of the leader and a restart of its job",
  parts: 1,
  run: () => inFolder(run),
  summary: (parts) =>
    `${total(parts, "kills")} kills in open transactions, and an exact copy of ${total(parts, "records")} records`,
};
