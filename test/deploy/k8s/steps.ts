/** The steps of a release's life in the lab, in their order. */
import assert from "node:assert/strict";
import type { Figures } from "../../prove/proof.ts";
import type { Lab } from "./lab.ts";
import { Clients } from "./load.ts";
import { Release } from "./release.ts";

/** The longest pause of appends that routine work of an operator may cause. */
const ROUTINE_GAP_MS_MAX = 2_000;

interface Step {
  /** Begins and ends with three ready servers, so that it can also run alone. */
  readonly run: (release: Release) => Promise<string>;
  readonly gapMsMax?: number;
}

/** These steps run while clients append and read. */
const UNDER_LOAD: Readonly<Record<string, Step>> = {
  roll: { run: (release) => release.roll(), gapMsMax: ROUTINE_GAP_MS_MAX },
  scale: {
    run: async (release) => `${await release.grow()}; ${await release.shrink()}`,
    gapMsMax: ROUTINE_GAP_MS_MAX,
  },
  "one-down": { run: (release) => release.upgradeWhileDown() },
  kafka: { run: (release) => release.serveKafka() },
  drain: { run: (release) => release.drain() },
  hang: { run: (release) => release.hang() },
  "lose-disk": { run: (release) => release.loseDisk() },
  "delete-all": { run: (release) => release.deleteAll() },
  // As when all machines fail at once: no server shuts down regularly.
  "kill-all": { run: (release) => release.deleteAll("--force", "--grace-period=0") },
};

export const STEP_NAMES: readonly string[] = [...Object.keys(UNDER_LOAD), "reinstall"];

export async function useRelease(lab: Lab, chosen: readonly string[]): Promise<Figures> {
  await lab.join();
  const release = new Release(lab);
  await release.prepare();
  await report("install", () => release.install());
  const clients = new Clients(release.addresses, release.options);
  // A long pause fails the run at its end, so that the records are still checked.
  const slow: string[] = [];
  for (const [name, { run, gapMsMax = Infinity }] of Object.entries(UNDER_LOAD)) {
    if (!chosen.includes(name)) continue;
    await report(name, async () => {
      const { result, acknowledged, failed, gapMs } = await clients.during(() => run(release));
      if (gapMs > gapMsMax) slow.push(name);
      const gap = (gapMs / 1_000).toFixed(1);
      return `${result}; ${acknowledged} records acknowledged, ${failed} calls failed, gap ${gap} s`;
    });
  }
  const { records, operations } = await clients.end(await release.servers());
  if (chosen.includes("reinstall")) await report("reinstall", () => release.reinstall());
  assert.deepEqual(slow, [], `appends paused too long in: ${slow.join(", ")}`);
  return { steps: new Set(chosen).size + 1, records, operations };
}

async function report(name: string, work: () => Promise<string>): Promise<void> {
  const begun = performance.now();
  const found = await work().catch((cause: unknown) => {
    throw new Error(`failed: ${name}`, { cause });
  });
  const seconds = Math.round((performance.now() - begun) / 1_000);
  process.stdout.write(`${name}: ${seconds} s; ${found}\n`);
}
