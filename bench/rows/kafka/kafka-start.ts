import { join } from "node:path";
import { execPath } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { KAFKA_SETTINGS, KafkaDriver, KafkaSetup } from "../../peers/kafka.ts";
import { freePort, launch, PeerAbsent } from "../../peers/programs.ts";
import type { Launched } from "../../peers/programs.ts";
import { Child } from "../../processes/child.ts";
import { mainOf } from "../../support/agent-program.ts";
import { residentMB } from "../../support/processes.ts";
import { rated, ratedAgainst, skipped } from "../../support/result.ts";
import type { Goal, RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { inPairs, median } from "../../support/statistics.ts";

/** The time until the heap has shrunk after the start. */
const SETTLE_MS = 3_000;

const START = { row: "Java client, startup to first record, against Kafka", unit: "ms" };
const MEMORY = { row: "memory at rest, against Kafka", unit: "MB" };
const START_GOAL: Goal = { is: "<=", bound: 0.25 };
const MEMORY_GOAL: Goal = { is: "<=", bound: 0.4 };

async function run(context: RowContext): Promise<RowResult[]> {
  return [...(await againstKafka(context)), await testServer(context)];
}

async function againstKafka(context: RowContext): Promise<RowResult[]> {
  try {
    return await compare(context);
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return [
      skipped(START, `${START_GOAL.is} ${START_GOAL.bound}x`, error.message),
      skipped(MEMORY, `${MEMORY_GOAL.is} ${MEMORY_GOAL.bound}x`, error.message),
    ];
  }
}

interface Started {
  readonly firstMs: number;
  readonly residentMB: number;
}

async function compare(context: RowContext): Promise<RowResult[]> {
  await using driver = await KafkaDriver.start();
  const measure = async (address: string, start: () => Promise<Launched>): Promise<Started> => {
    const startMs = performance.now();
    await using server = await start();
    await driver.first(address, "first");
    const firstMs = performance.now() - startMs;
    await sleep(SETTLE_MS);
    return { firstMs, residentMB: residentMB(server.pid) };
  };
  const memory = { ours: [] as number[], theirs: [] as number[] };
  const pairs = pairsOf(context);
  const starts = await inPairs(
    pairs,
    async (round) => {
      const port = await freePort();
      const folder = join(context.directory, `ours-${round}`);
      const started = await measure(`127.0.0.1:${port}`, () =>
        launch(execPath, [mainOf(), "agent", ...flags(folder, port)]),
      );
      memory.ours.push(started.residentMB);
      return started.firstMs;
    },
    async (round) => {
      const setup = await KafkaSetup.format(join(context.directory, `kafka-${round}`));
      const started = await measure(setup.address, () => setup.start());
      memory.theirs.push(started.residentMB);
      return started.firstMs;
    },
  );
  const value = median(memory.ours);
  const limit = median(memory.theirs);
  const startNote =
    "from the start of the process with an empty data directory until Kafka's Java client, which " +
    `runs before, has an acknowledged record in a new topic; ${KAFKA_SETTINGS}; its data ` +
    "directory is formatted before";
  const memoryNote = `resident, ${SETTLE_MS / 1_000} s after the first record; ${KAFKA_SETTINGS}`;
  return [
    ratedAgainst({ ...START, note: startNote }, starts, START_GOAL),
    ratedAgainst(
      { ...MEMORY, note: memoryNote },
      { value, limit, ratio: value / limit },
      MEMORY_GOAL,
    ),
  ];
}

function flags(dataDir: string, kafkaPort: number): string[] {
  return [
    ...["--data-dir", dataDir, "--rpc-port", "0", "--bind-addr", "127.0.0.1:0"],
    ...["--kafka-port", String(kafkaPort), "--kafka-create-topics"],
  ];
}

async function testServer(context: RowContext): Promise<RowResult> {
  const rounds = context.quick ? 3 : 7;
  const times: number[] = [];
  const imports: number[] = [];
  for (let round = 0; round < rounds; round++) {
    await using child = await Child.start("kafkajs-process");
    const { ms, importedMs } = (await child.call("firstRecord")) as Record<string, number>;
    times.push(ms ?? NaN);
    imports.push(importedMs ?? NaN);
  }
  const note =
    `median of ${rounds} processes, from the call until kafkajs has an acknowledged record in a ` +
    `new topic; before, Node and the imports take ${Math.round(median(imports))} ms`;
  const row = "startTestServer() until the first record of kafkajs";
  return rated({ row, unit: "ms", note }, median(times), { is: "<=", bound: 300 });
}

export const row: Row = { run };
