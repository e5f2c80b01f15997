import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { total } from "../../prove/proof.ts";
import type { Proof } from "../../prove/proof.ts";
import { gapFigures, gapsOf, quantilesOf } from "../support/gap-figures.ts";
import { killCoordinators, killInRebalances } from "./kafka-coordinator-kills.ts";

const KILLS = 20;
/** Each takes longer, because members join and leave. */
const KILLS_IN_REBALANCES = 10;

export const proof: Proof = {
  name: "kafka-groups",
  title:
    "`kill -9` of the leader of three servers while consumer groups of the Java client and librdkafka commit",
  parts: 2,
  async run(part) {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      if (part === 1) {
        const found = await killInRebalances(folder, KILLS_IN_REBALANCES);
        const { records, repeated, commits } = found;
        return { killsInRebalances: KILLS_IN_REBALANCES, records, repeated, commits };
      }
      const { records, commits, gapsMs } = await killCoordinators(folder, KILLS);
      return { kills: KILLS, records, commits, ...gapFigures("gap", gapsMs) };
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary(parts) {
    return (
      `${total(parts, "kills")} kills without a rebalance, which started none, and ` +
      `${total(parts, "killsInRebalances")} during rebalances; 0 lost of ${total(parts, "commits")} ` +
      `answered commits; ${total(parts, "records")} records were processed, ` +
      `${total(parts, "repeated")} of them again; after a kill, ${quantilesOf(gapsOf(parts, "gap"))} ` +
      "until all members had commits of the next leader"
    );
  },
};
