import type { Violation } from "../../checkers/index.ts";
import { ReplicaLab } from "./replica-lab.ts";

const DAY_MS = 24 * 60 * 60 * 1000;
const LIMIT_MS = 60_000;
const STEP_MS = 2_000;

/**
 * D3: retention by age must not delete records that are younger than the limit, even with wrong
 * clocks. I11: when the clocks are correct again, it must delete the records of that time, also
 * after a change of the leader or a restart.
 */
async function wrongClock(errorMs: number, machines: "all" | "leader"): Promise<Violation[]> {
  const lab = new ReplicaLab(3);
  const leader = await lab.leader();
  const rule = { retentionBytes: 0, retentionMs: LIMIT_MS };
  await lab.answer(leader.replica?.retention.set(rule) ?? Promise.resolve());
  const appendedMs: number[] = [];
  const live = async (ms: number): Promise<void> => {
    const untilMs = lab.world.nowMs + ms;
    while (lab.world.nowMs < untilMs && lab.violations.length === 0) {
      const nextMs = lab.world.nowMs + STEP_MS;
      const expired = appendedMs.findLastIndex((each) => each < nextMs - LIMIT_MS);
      lab.cluster.logStart.ordered(expired + 1);
      for (const offset of await lab.append(1)) appendedMs[offset] = lab.world.nowMs;
      await lab.run(nextMs - lab.world.nowMs);
    }
  };
  const set = (ms: number): void => {
    for (const machine of machines === "leader" ? [leader] : lab.cluster.machines) {
      machine.process.clockErrorMs = ms;
    }
  };
  // Either all machines start with a wrong clock, or the leader's clock jumps.
  if (machines === "leader") await live(LIMIT_MS / 2);
  set(errorMs);
  await live(LIMIT_MS / 2);
  set(0);
  await live(LIMIT_MS / 4);
  const wrong = appendedMs.length;
  lab.cluster.crash(leader, "kill");
  lab.cluster.restart(leader);
  await live(4 * LIMIT_MS);
  const { lowestOffset } = lab.replica(leader).partitions.default;
  lab.expect(
    "I11",
    lowestOffset >= wrong,
    `the log begins at ${lowestOffset}, but records below ${wrong} are older than the limit`,
  );
  return lab.violations;
}

export const clockYearsAhead = (): Promise<Violation[]> => wrongClock(20 * 365 * DAY_MS, "leader");
export const clockMonthAhead = (): Promise<Violation[]> => wrongClock(30 * DAY_MS, "leader");
export const clockIn1970 = (): Promise<Violation[]> => wrongClock(-20_454 * DAY_MS, "all");
