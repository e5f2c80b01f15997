import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { total } from "../../prove/proof.ts";
import type { Proof } from "../../prove/proof.ts";
import { compareCost } from "./produce-cost.ts";

export const proof: Proof = {
  name: "produce-cost",
  title: "CPU time of `produce()` in client and server, compared with release 0.5.0",
  parts: 2,
  async run(part) {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      return await compareCost(folder, part % 2 === 0 ? 1 : 64);
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary: (parts) =>
    parts
      .map((part) => `${total([part], "loops")} loops: ${total([part], "percent")} % of 0.5.0`)
      .join("; "),
};
