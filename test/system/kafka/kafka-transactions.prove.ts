import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { transfer } from "./tools/transfers.ts";
import { countWords } from "./tools/word-count.ts";

/** In each part. Half of them end the leader. */
const KILLS = 20;

const PARTS: readonly ((folder: string) => Promise<Figures>)[] = [
  async (folder) => ({ ...(await transfer(folder, "java", KILLS)) }),
  async (folder) => ({ ...(await transfer(folder, "kafkajs", KILLS)) }),
  async (folder) => ({ ...(await countWords(folder, KILLS / 2, "exactly_once_v2")) }),
];

export const proof: Proof = {
  name: "kafka-transactions",
  title:
    "`kill -9` of programs and of the leader of three servers, during transactions of the Java client, kafkajs and Kafka Streams",
  parts: PARTS.length,
  async run(part) {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      return (await PARTS[part]?.(folder)) ?? {};
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary(parts) {
    return (
      `${total(parts, "kills")} kills; each of ${total(parts, "transfers")} transfers was booked once, and no reader ` +
      `got one of ${total(parts, "aborted")} aborted entries; all totals of ${total(parts, "words")} words are exact`
    );
  },
};
