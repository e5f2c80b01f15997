import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { total } from "../../prove/proof.ts";
import type { Proof } from "../../prove/proof.ts";
import { produceThroughFailovers } from "./produce-failovers.ts";

export const proof: Proof = {
  name: "produce-failovers",
  title: "64 loops of `produce()` through kills and freezes of the leader",
  parts: 5,
  async run() {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      return await produceThroughFailovers(folder, { kills: 10, freezes: 2 });
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary: (parts) =>
    `${total(parts, "kills")} kills, ${total(parts, "freezes")} freezes, 0 failed calls; ` +
    `${total(parts, "records")} records stored once, ${total(parts, "duplicates")} of them by an unanswered attempt`,
};
