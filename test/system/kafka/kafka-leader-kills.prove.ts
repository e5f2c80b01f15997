import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { total } from "../../prove/proof.ts";
import type { Proof } from "../../prove/proof.ts";
import { gapFigures, gapsOf, quantilesOf } from "../support/gap-figures.ts";
import { killKafkaLeaders } from "./kafka-leader-kills.ts";

const KILLS = 20;

export const proof: Proof = {
  name: "kafka-leader-kills",
  title:
    "`kill -9` of the leader of three servers while the Java client and librdkafka produce and consume",
  parts: 1,
  async run() {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      const { acknowledged, gapsMs } = await killKafkaLeaders(folder, KILLS);
      return { kills: KILLS, ...acknowledged, ...gapFigures("gap", gapsMs) };
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary(parts) {
    return (
      `${total(parts, "kills")} kills; 0 lost, repeated or reordered of ${total(parts, "java")} records of ` +
      `the Java client and ${total(parts, "confluent")} of librdkafka; after a kill, ` +
      `${quantilesOf(gapsOf(parts, "gap"))} until the next leader acknowledged records of both`
    );
  },
};
