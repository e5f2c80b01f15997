import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { total } from "../../prove/proof.ts";
import type { Proof } from "../../prove/proof.ts";
import { produceOnce } from "./produce-once.ts";

export const proof: Proof = {
  name: "produce-once",
  title: "20,000 clients that append once, beside long-lived producers",
  parts: 1,
  async run() {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      return await produceOnce(folder, 20_000);
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary: (parts) =>
    `${total(parts, "clients")} clients disturbed neither a quiet producer nor a busy one`,
};
