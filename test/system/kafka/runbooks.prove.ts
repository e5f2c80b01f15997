import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { total } from "../../prove/proof.ts";
import type { Proof } from "../../prove/proof.ts";
import { ALL_STEPS, followRunbooks } from "./runbooks.ts";

export const proof: Proof = {
  name: "runbooks",
  title: "applications with default settings survive upgrades, replacements and sick servers",
  parts: 1,
  async run() {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      return { ...(await followRunbooks(folder, ALL_STEPS)) };
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary: (parts) =>
    `0 restarts; 0 lost of ${total(parts, "acknowledged")} acknowledged records of Java, librdkafka, ` +
    `kafkajs and proglog's client; ${total(parts, "failedCalls")} calls failed`,
};
