import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Proof } from "../../prove/proof.ts";
import { total } from "../../prove/proof.ts";
import { killServer } from "../support/server-kills.ts";

const KILLS = 150;

export const proof: Proof = {
  name: "kill-server",
  title: "`kill -9` of a server at random moments, under the load of several kinds of writers",
  parts: 2,
  async run(part) {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      const { acknowledged } = await killServer(folder, KILLS, 100 + part);
      return { kills: KILLS, acknowledged };
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary: (parts) =>
    `${total(parts, "kills")} kills, ${total(parts, "acknowledged")} records acknowledged, 0 lost`,
};
