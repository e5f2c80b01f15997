import { spawnSync } from "node:child_process";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { platform } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { startAgentProgram } from "../../support/agent-program.ts";
import { skipped, told } from "../../support/result.ts";
import type { RowResult } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { median } from "../../support/statistics.ts";

const IMAGE = "proglog:local";
/** The time until the heap has shrunk after the start. */
const SETTLE_MS = 3_000;

interface Started {
  readonly readyMs: number;
  readonly residentMB: number;
}

/** The cost of an idle server: the size of its image, its start, and its memory. */
async function run(context: RowContext): Promise<RowResult[]> {
  const rounds = context.quick ? 3 : 7;
  const starts: Started[] = [];
  for (let round = 0; round < rounds; round++) {
    starts.push(await start(join(context.directory, String(round))));
  }
  const ready = starts.map(({ readyMs }) => readyMs);
  const worst = Math.round(Math.max(...ready));
  const resident = starts.map(({ residentMB }) => residentMB).filter((value) => value > 0);
  const memory = { row: "memory of an idle server", unit: "MB" };
  return [
    told(
      {
        row: "start of a new server until it is ready",
        unit: "ms",
        note: `median of ${rounds} processes, each with an empty data directory; worst ${worst} ms`,
      },
      median(ready),
    ),
    resident.length === 0
      ? skipped(memory, "-", `read from /proc, which is not on ${platform}`)
      : told({ ...memory, note: `resident, ${SETTLE_MS / 1_000} s after ready` }, median(resident)),
    imageSize(),
  ];
}

async function start(dataDir: string): Promise<Started> {
  await using agent = await startAgentProgram(dataDir);
  await sleep(SETTLE_MS);
  return { readyMs: agent.readyMs, residentMB: await residentMB(agent.pid) };
}

/** 0 if there is no /proc. */
async function residentMB(pid: number): Promise<number> {
  const status = await readFile(`/proc/${pid}/status`, "utf8").catch(() => "");
  return Number(/^VmRSS:\s+(\d+) kB$/m.exec(status)?.[1] ?? 0) / 1_000;
}

/** The size of an image that was built before, from the first program that has it. */
function imageSize(): RowResult {
  const named = { row: "size of the unpacked image", unit: "MB" };
  for (const program of ["docker", "podman"]) {
    const args = ["image", "inspect", IMAGE, "--format", "{{.Size}}"];
    const { status, stdout } = spawnSync(program, args, { encoding: "utf8" });
    if (status === 0)
      return told({ ...named, note: `${IMAGE}, by ${program}` }, Number(stdout) / 1e6);
  }
  const how = `docker build -f deploy/Dockerfile -t ${IMAGE} .`;
  return skipped(named, "-", `there is no ${IMAGE}: ${how}`);
}

export const row: Row = { run };
