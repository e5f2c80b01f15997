import { Child } from "../../processes/child.ts";
import type { Resets, Took } from "../../processes/test-server-process.ts";
import { rated, ratedAgainst, told } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import { pairsOf } from "../../support/row.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { median } from "../../support/statistics.ts";

/** Each in a new process, as test runners start one for each file. */
async function inProcesses<T>(
  context: RowContext,
  call: "month" | "resets" | "kafkaTests" | "kafkaFailover",
): Promise<T[]> {
  const results: T[] = [];
  for (let round = 0; round < pairsOf(context); round++) {
    await using child = await Child.start("test-server-process");
    results.push((await child.call(call)) as T);
  }
  return results;
}

const msOf = (all: readonly Took[]): number => median(all.map(({ ms }) => ms));
const cpuOf = (all: readonly Took[]): string =>
  `${Math.round(median(all.map(({ cpuMs }) => cpuMs)))} ms`;

async function run(context: RowContext): Promise<RowResult[]> {
  const months = await inProcesses<Took>(context, "month");
  const files = await inProcesses<Resets>(context, "resets");
  const kafkaTests = await inProcesses<Took>(context, "kafkaTests");
  const failovers = await inProcesses<Took>(context, "kafkaFailover");
  const resets = files.map(({ reset }) => reset);
  const firstStarts = files.map(({ firstStart }) => firstStart);
  const laterStarts = files.map(({ laterStart }) => laterStart);
  const ratio = median(files.map(({ reset, firstStart }) => reset.ms / firstStart.ms));
  return [
    rated(
      {
        row: "test server: advance() by 30 days of an hourly schedule, with a worker",
        unit: "ms",
        note: `median of ${months.length} new processes; processor time ${cpuOf(months)}`,
      },
      msOf(months),
      { is: "<", bound: 3_000 },
    ),
    ratedAgainst(
      {
        row: "test server: reset(), against the first start in a process",
        unit: "ms",
        note: `after a record, a delay and a worker; the start is without Node's and the imports; processor time ${cpuOf(resets)} against ${cpuOf(firstStarts)}`,
      },
      { value: msOf(resets), limit: msOf(firstStarts), ratio },
      { is: "<", bound: 0.33 },
    ),
    told(
      {
        row: "test server: reset(), against a later start in the same process",
        unit: "ms",
        note: `the start is without the close before it; processor time ${cpuOf(resets)} against ${cpuOf(laterStarts)}`,
      },
      msOf(resets),
      msOf(laterStarts),
    ),
    rated(
      {
        row: "test server: one test of a kafkajs application, with clear() and idle()",
        unit: "ms",
        note: `default settings of kafkajs; mean of 100 tests; CPU time ${cpuOf(kafkaTests)}; npm run prove -- kafka-applications reports the times and settings of other clients`,
      },
      msOf(kafkaTests),
      { is: "<", bound: 100 },
    ),
    rated(
      {
        row: "test server: failover(), one record and idle(), with a kafkajs application",
        unit: "ms",
        note: `default settings of kafkajs; median of ${failovers.length} new processes; CPU time ${cpuOf(failovers)}`,
      },
      msOf(failovers),
      { is: "<", bound: 3_000 },
    ),
  ];
}

export const row: Row = { run };
