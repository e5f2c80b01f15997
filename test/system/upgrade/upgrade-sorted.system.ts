/** Sorted segments and packs end the rollback to 0.6.0, unless `feature-level-max` holds the level. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { encodeBatch } from "../../../src/base/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import { PRODUCE } from "../../../src/protocols/kafka/messages/index.ts";
import { KafkaClient } from "../../support/kafka-client.ts";
import { makeFolder, runProgram } from "../../support/program.ts";
import { until } from "../kafka/tools/until.ts";
import { AgentProcess } from "../support/agent.ts";
import { installRelease } from "./upgrade.ts";

const PARTITIONS = 16;
const RECORDS = 600;

const valueAt = (partition: number, offset: number): string => `${partition} ${offset}`.padEnd(500);

async function appendInterleaved(server: AgentProcess): Promise<void> {
  await using client = connect(await server.ready);
  await client.createTopic("t", { partitions: PARTITIONS });
  using kafka = await KafkaClient.open(
    /Kafka clients connect to (\S+:\d+)/.exec(server.stderr)?.[1] ?? "",
  );
  for (let offset = 0; offset < RECORDS; offset++) {
    const partitionData = Array.from({ length: PARTITIONS }, (_, index) => ({
      index,
      records: encodeBatch([{ value: Buffer.from(valueAt(index, offset)) }], { nowMs: 1 }),
    }));
    await kafka.ask(PRODUCE, 9, {
      acks: -1,
      timeoutMs: 30_000,
      topicData: [{ name: "t", partitionData }],
    });
  }
  await until("the leader wants to sort", async () => {
    const { warnings } = await client.status();
    return warnings.find(({ advice }) => advice.includes("--feature-level-max"));
  });
}

async function assertHasAllRecords(server: AgentProcess): Promise<void> {
  await using client = connect(await server.ready);
  let count = 0;
  for await (const record of client.topic("t", { partition: "all" }).records()) {
    assert.equal(record.text(), valueAt(record.partition, record.offset));
    count++;
  }
  assert.equal(count, PARTITIONS * RECORDS);
}

async function withServer(
  server: AgentProcess,
  work: (server: AgentProcess) => Promise<void>,
): Promise<void> {
  await using running = server;
  await running.ready;
  await work(running);
  running.signal("SIGTERM");
  assert.equal(await running.ended, 0);
}

test("0.6.0 opens the directory and the archive of a server with feature-level-max 6", async (t) => {
  const folder = makeFolder(t);
  const { main } = installRelease(folder, "0.6.0");
  const dataDir = join(folder, "data");
  const archive = join(folder, "archive");
  const restored = join(folder, "restored");
  const flags = ["--archive", archive, "--segment-bytes", "2MiB", "--kafka-port", "auto"];
  const held = [...flags, "--feature-level-max", "6"];
  await withServer(new AgentProcess({ dataDir, flags: held }), appendInterleaved);

  runProgram(process.execPath, [main, "restore", archive, "--data-dir", restored]);
  await withServer(new AgentProcess({ dataDir: restored, main }), assertHasAllRecords);
  await withServer(new AgentProcess({ dataDir, flags, main }), assertHasAllRecords);

  await t.test("without the setting, the same data is sorted, and 0.6.0 rejects it", async () => {
    await withServer(new AgentProcess({ dataDir, flags }), async (server) => {
      const metrics = `http://${await server.ready}/metrics`;
      await until("a segment is sorted", async () => {
        const text = await (await fetch(metrics)).text();
        return /^proglog_log_sorted_bytes_total [1-9]/m.test(text) || undefined;
      });
      await assertHasAllRecords(server);
    });
    await using released = new AgentProcess({ dataDir, flags, main });
    await assert.rejects(released.ready, /feature level 7/);
  });
});
