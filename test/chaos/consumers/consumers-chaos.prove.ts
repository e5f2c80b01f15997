import assert from "node:assert/strict";
import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Proof } from "../../prove/proof.ts";
import { describeFigures, runConsumersChaos } from "./run.ts";

const SECONDS = 600;
const SHOWN_VIOLATIONS = 20;

export const proof: Proof = {
  name: "consumers-chaos",
  title: `three servers and eight workers are killed, paused and partitioned for ${SECONDS} s`,
  parts: 1,
  async run(part) {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-chaos-")));
    const outcome = await runConsumersChaos({ seed: 1 + part, seconds: SECONDS, folder });
    const { violations, figures, missing } = outcome;
    if (violations.length > 0) {
      const told = violations
        .slice(0, SHOWN_VIOLATIONS)
        .map(({ rule, message }) => `${rule}: ${message}`);
      const all = `${violations.length} violations, in ${folder}`;
      throw new Error([all, ...told, describeFigures(figures)].join("\n"));
    }
    rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    assert.deepEqual(
      missing,
      {},
      `faults are missing on this machine: ${describeFigures(figures)}`,
    );
    assert.ok((figures["repeats"] ?? 0) > 0, "no fault has interrupted a handler");
    return figures;
  },
  summary: ([figures = {}]) =>
    `0 lost, 0 out of order, each output once; ${describeFigures(figures)}`,
};
