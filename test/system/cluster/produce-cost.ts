import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import type { Figures } from "../../prove/proof.ts";
import { root } from "../../support/root.ts";
import { MAIN } from "../support/agent.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { installRelease } from "../upgrade/upgrade.ts";

const PERCENT_MAX = 110;
const MS_PER_TICK = 10;

/** Prints the CPU time of its calls in milliseconds. */
const PROGRAM = `
  const [entry, address, loops, calls] = process.argv.slice(1);
  const client = (await import(entry)).connect(address);
  const topic = client.topic("orders", { create: true });
  const value = Buffer.alloc(100);
  const before = process.cpuUsage();
  await Promise.all(Array.from({ length: loops }, async () => {
    for (let left = Number(calls); left > 0; left--) await topic.produce({ value });
  }));
  const { user, system } = process.cpuUsage(before);
  console.log((user + system) / 1000);
  await client.close();`;

/** Runs both versions at the same time, because CPU time varies with the load of the machine. Needs Linux. */
export async function compareCost(folder: string, loops: number): Promise<Figures> {
  const released = installRelease(join(folder, "release"), "0.5.0");
  const current = { main: MAIN, client: join(root, "dist", "client", "index.js") };
  const [releasedMs, currentMs] = await Promise.all([
    cpuMsOf(join(folder, "released"), released, loops),
    cpuMsOf(join(folder, "current"), current, loops),
  ]);
  const percent = Math.round((100 * currentMs) / releasedMs);
  assert.ok(
    percent <= PERCENT_MAX,
    `${loops} loops take ${currentMs} ms, and ${releasedMs} ms in 0.5.0`,
  );
  return { loops, releasedMs, currentMs, percent };
}

async function cpuMsOf(
  folder: string,
  { main = MAIN, client }: { readonly main?: string | undefined; readonly client: string },
  loops: number,
): Promise<number> {
  await using cluster = await ClusterProcesses.start({ folder, count: 1, main });
  const serverMs = (): number => {
    const stat = readFileSync(`/proc/${cluster.server(0).pid}/stat`, "utf8");
    const [user, system] = stat.slice(stat.lastIndexOf(")")).split(" ").slice(12);
    return (Number(user) + Number(system)) * MS_PER_TICK;
  };
  const beforeMs = serverMs();
  const given = [pathToFileURL(client), cluster.addresses[0], loops, loops === 1 ? 18_000 : 6_000];
  const args = ["--input-type=module", "-e", PROGRAM, ...given.map(String)];
  const { stdout } = await promisify(execFile)(process.execPath, args);
  return Math.round(Number(stdout) + serverMs() - beforeMs);
}
