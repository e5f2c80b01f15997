import { spawn } from "node:child_process";
import {
  closeSync,
  fstatSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  writeSync,
} from "node:fs";
import { once } from "node:events";
import { join } from "node:path";
import { below, chance } from "../../../src/base/index.ts";
import type { Random } from "../../../src/base/index.ts";
import { lastFenceAt } from "../../../sim/replica/disk-log.ts";
import { restartDamaged } from "../atlas.ts";
import type { Atlas } from "../atlas.ts";
import { IO_FAILED } from "../known-endings.ts";
import type { Place } from "../lab.ts";
import { deleteOldRecords } from "../load/operators.ts";
import { commandExists } from "../../support/require.ts";
import type { Fault, Stage } from "./stage.ts";

const STOP_PATIENCE_MS = 20_000;
const CAUGHT_UP_PATIENCE_MS = 120_000;

const needsMount: NonNullable<Fault["missing"]> = ({ disks }) =>
  disks.canFill ? undefined : "the permission to mount";
const needsStrace = (): string | undefined =>
  commandExists("strace") ? undefined : "the program strace";

/** Faults of disks, one at a time, as `Atlas` allows. */
export function diskFaults(atlas: Atlas): readonly Fault[] {
  const touching = async (
    stage: Stage,
    kind: string,
    work: (place: Place) => Promise<void>,
  ): Promise<boolean> => {
    if (!(await stage.until(() => atlas.isClear(), CAUGHT_UP_PATIENCE_MS))) return false;
    let touched: Place | undefined;
    await stage.holding(kind, async (place) => {
      atlas.touch(place.at);
      touched = place;
      place.hasFlippedBits = kind.startsWith("flip-");
      await work(place);
    });
    if (touched === undefined) return false;
    if (await stage.until(() => atlas.isClear(), CAUGHT_UP_PATIENCE_MS)) {
      touched.hasFlippedBits = false;
    }
    return true;
  };

  return [
    {
      kind: "wipe",
      track: "disk",
      title: "killed, its directory deleted, started again with the same name",
      async run(stage) {
        // A server that returns without data then gets a marker instead of the start of the log.
        if (chance(stage.random, 0.6)) {
          await deleteOldRecords(stage.lab, stage.histories.default, stage.random);
        }
        let name = "";
        const happened = await touching(stage, "wipe", async (place) => {
          ({ name } = place);
          await stage.lab.end(place.at, "SIGKILL");
          stage.lab.wipe(place.at);
          await stage.hold(0, 2_000);
          stage.lab.start(place.at);
        });
        // Often makes the restored server the leader, to test the copied state.
        if (happened && chance(stage.random, 0.6)) await transferTo(stage, name);
        return happened;
      },
    },
    {
      kind: "flip-stopped",
      track: "disk",
      title: "bits flip in a file of a stopped server",
      run: (stage) =>
        touching(stage, "flip-stopped", async ({ at, dataDir }) => {
          // After a regular shutdown everything is durable, so damage at the end affects
          // acknowledged data too.
          if (await stage.lab.stop(at, STOP_PATIENCE_MS)) {
            stage.target += `: ${turnBits(stage.random, dataDir, /\.(log|index|time)$|^raft/, false)}`;
          }
          stage.lab.start(at);
        }),
    },
    {
      kind: "flip-running",
      track: "disk",
      title: "bits flip in a segment of a running server",
      run: (stage) =>
        touching(stage, "flip-running", async ({ at, dataDir }) => {
          stage.target += `: ${turnBits(stage.random, dataDir, /\.log$/, true)}`;
          await stage.hold(1_000, 8_000);
          await restartDamaged(stage.lab, at);
        }),
    },
    {
      kind: "full-disk",
      track: "disk",
      title: "the disk is full",
      missing: needsMount,
      run: (stage) =>
        touching(stage, "full-disk", async ({ at }) => {
          stage.lab.disks.fill(at);
          await stage.hold(1_000, 5_000);
          stage.lab.disks.empty(at);
        }),
    },
    {
      kind: "slow-fsync",
      track: "disk",
      title: "each write and fdatasync is slow",
      missing: needsStrace,
      run: (stage) =>
        touching(stage, "slow-fsync", async (place) => {
          const delayMs = 20 + below(stage.random, 400);
          stage.target += ` by ${delayMs} ms`;
          // A write with O_DSYNC is also an fsync.
          await injecting(place, "fdatasync,pwrite64", `delay_enter=${delayMs * 1_000}`, () =>
            stage.hold(1_000, 5_000),
          );
        }),
    },
    {
      kind: "failing-fsync",
      track: "disk",
      title: "an fdatasync fails: the server ends and is restarted",
      missing: needsStrace,
      run: (stage) =>
        touching(stage, "failing-fsync", async (place) => {
          place.mayEnd = [IO_FAILED];
          await injecting(place, "fdatasync", "error=EIO", () =>
            stage.until(() => place.server === undefined, 5_000).then(() => undefined),
          );
          if (place.server !== undefined) await stage.lab.end(place.at, "SIGKILL");
          place.mayEnd = [];
          await stage.hold(0, 1_000);
          stage.lab.start(place.at);
        }),
    },
  ];
}

async function transferTo({ lab }: Stage, to: string): Promise<void> {
  await using operator = lab.operator();
  await operator.ask("TransferLeadership", { to }).catch(() => undefined);
}

/** Changes the result of a running server's system calls with strace until the work is done. */
async function injecting(
  { server }: Place,
  calls: string,
  outcome: string,
  work: () => Promise<void>,
): Promise<void> {
  if (server === undefined) return;
  const words = ["-f", "-p", String(server.pid), "-o", "/dev/null", "-e", `trace=${calls}`];
  const tracer = spawn("strace", [...words, "-e", `inject=${calls}:${outcome}`], {
    stdio: "ignore",
  });
  const ended = once(tracer, "close");
  try {
    await work();
  } finally {
    tracer.kill("SIGINT");
    await ended;
  }
}

/** Flips one to three bits in a file. Returns the position. */
function turnBits(random: Random, dataDir: string, which: RegExp, isRunning: boolean): string {
  const folder = join(dataDir, "logs", "default");
  const names = readdirSync(folder).toSorted();
  const active = names.findLast((name) => name.endsWith(".log"));
  const chosen = names.filter((name) => which.test(name));
  const name = chosen[below(random, chosen.length)];
  if (name === undefined) return "nothing";
  const file = openSync(join(folder, name), "r+");
  try {
    // Data that a running server wrote last is not covered by a fence yet.
    const isYoung = isRunning && name === active;
    const size = isYoung ? lastFenceAt(readFileSync(file)) : fstatSync(file).size;
    if (size === 0) return "nothing";
    const place = below(random, size);
    for (let n = 1 + below(random, 3); n > 0; n--) {
      const at = Math.min(size - 1, place + below(random, 64));
      const byte = Buffer.alloc(1);
      readSync(file, byte, 0, 1, at);
      byte[0] = (byte[0] ?? 0) ^ (1 << below(random, 8));
      writeSync(file, byte, 0, 1, at);
    }
    return `${name} at ${place}`;
  } finally {
    closeSync(file);
  }
}
