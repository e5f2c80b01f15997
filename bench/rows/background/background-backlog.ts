import { BacklogDriver, RECORD_BYTES, TOPIC_PARTITIONS } from "../../peers/backlog-driver.ts";
import { PeerAbsent } from "../../peers/programs.ts";
import { skipped } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { measure } from "./measure.ts";
import type { Round, Work } from "./measure.ts";

const NAME = "single-record catch-up";
/** Their batches exceed what the server keeps in memory, so each pass reads the log again. */
const PARTITIONS = 4 * TOPIC_PARTITIONS;

async function run(context: RowContext): Promise<RowResult[]> {
  try {
    await using java = await BacklogDriver.start(2_000);
    const passes = context.quick ? 20 : 40;
    return await measure(context, {
      name: NAME,
      note: `Kafka's Java client reads ${PARTITIONS} partitions ${passes} times; ${java.description}`,
      rounds: { appends: 2, alone: 1 },
      begin: (round) => begin(round, java, passes),
    });
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return [skipped({ row: `append p99 during ${NAME}`, unit: "ms" }, "<= 1.5x", error.message)];
  }
}

async function begin(round: Round, java: BacklogDriver, passes: number): Promise<Work> {
  const server = await round.startServer({ kafkaPort: "auto" });
  const address = await server.kafkaAddress();
  await java.fill(address);
  await server.untilSorted();
  await round.beforeWork(server);
  const readAll = async (): Promise<number> => {
    for (let pass = 0; pass < passes; pass++) await java.read(address, PARTITIONS);
    return passes * PARTITIONS * java.records * RECORD_BYTES;
  };
  const reading = readAll();
  const state = { hasEnded: false };
  // `doneBytes` reports a failure.
  reading.finally(() => (state.hasEnded = true)).catch(() => undefined);
  return { server, doneBytes: async () => (state.hasEnded ? await reading : undefined) };
}

export const row: Row = { run };
