/**
 * All servers have a continuous archive.
 *
 * - B1: at the end it is whole, and a server that is restored from it has what the cluster has.
 */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { cleanEnvironment } from "../../support/program.ts";
import { assertSame, contentsWithGapsOf } from "../../system/archive/contents.ts";
import type { Contents } from "../../system/archive/contents.ts";
import { untilArchived } from "../../system/archive/lab.ts";
import { AgentProcess } from "../../system/support/agent.ts";
import type { Journal } from "../load/journal.ts";
import { patiently } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

const COMMAND_MS_MAX = 300_000;

export function archive({ lab, journal }: Scene): Part {
  const { main } = lab;
  const proglog = (...args: readonly string[]): Promise<unknown> =>
    promisify(execFile)(process.execPath, [main, ...args], {
      env: cleanEnvironment(),
      timeout: COMMAND_MS_MAX,
    });
  return {
    async judge() {
      const original = await patiently(() => contentsWithGapsOf(lab.addresses[0] ?? ""));
      await untilArchived(lab.addresses.join(","));
      const dataDir = join(lab.folder, "restored");
      await Promise.all([
        proglog("archive", "verify", lab.archive),
        proglog("restore", lab.archive, "--data-dir", dataDir),
      ]);
      await using server = new AgentProcess({ main, dataDir, flags: ["--node-name", "restored"] });
      const restored = await server.explain(async () => contentsWithGapsOf(await server.ready));
      checkRestored(journal, restored, original);
    },
  };
}

export function checkRestored(journal: Journal, restored: Contents, original: Contents): void {
  try {
    journal.count("restored records compared", assertSame(restored, original));
  } catch (error) {
    journal.violate("B1", `the restored server differs from the cluster: ${String(error)}`);
  }
}
