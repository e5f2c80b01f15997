/**
 * All servers have a continuous archive.
 *
 * - restore-differs: at the end it is whole, and a server that is restored from it has what the cluster has.
 */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { isDeepStrictEqual, promisify } from "node:util";
import { cleanEnvironment } from "../../support/program.ts";
import { assertSame, contentsWithGapsOf } from "../../system/archive/contents.ts";
import type { Contents } from "../../system/archive/contents.ts";
import { untilArchived } from "../../system/archive/lab.ts";
import { AgentProcess } from "../../system/support/agent.ts";
import type { Journal } from "../load/journal.ts";
import { perMinute } from "../minimums.ts";
import { linesWith } from "../server-logs.ts";
import { patiently } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

const ERASURES = "erasure passes in the archive";
const COMMAND_MS_MAX = 300_000;

export function archive({ lab, journal }: Scene): Part {
  const { main } = lab;
  const proglog = (...args: readonly string[]): Promise<unknown> =>
    promisify(execFile)(process.execPath, [main, ...args], {
      env: cleanEnvironment(),
      timeout: COMMAND_MS_MAX,
    });
  const ofCluster = (): Promise<Contents> =>
    patiently(() => contentsWithGapsOf(lab.addresses[0] ?? ""));
  const restore = async (dataDir: string): Promise<Contents> => {
    await untilArchived(lab.addresses.join(","));
    await Promise.all([
      proglog("archive", "verify", lab.archive),
      proglog("restore", lab.archive, "--data-dir", dataDir),
    ]);
    await using server = new AgentProcess({ main, dataDir, flags: ["--node-name", "restored"] });
    return await server.explain(async () => contentsWithGapsOf(await server.ready));
  };
  return {
    needs: { [ERASURES]: perMinute(0.3, { atLeast: 0 }) },
    counts: () => ({ [ERASURES]: linesWith(lab, "archive.erased").length }),
    async judge() {
      let original = await ofCluster();
      let restored = await restore(join(lab.folder, "restored"));
      // An erasure goes on after its caller has given up, so the cluster itself may have changed.
      const later = isDeepStrictEqual(restored, original) ? original : await ofCluster();
      if (!isDeepStrictEqual(later, original)) {
        journal.count("restores repeated because the cluster changed");
        original = later;
        restored = await restore(join(lab.folder, "restored-again"));
      }
      checkRestored(journal, restored, original);
    },
  };
}

export function checkRestored(journal: Journal, restored: Contents, original: Contents): void {
  try {
    journal.count("restored records compared", assertSame(restored, original));
  } catch (error) {
    journal.violate(
      "restore-differs",
      `the restored server differs from the cluster: ${String(error)}`,
    );
  }
}
