import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { copyLines } from "./tools/connect.ts";
import { countWords } from "./tools/word-count.ts";

const ROUNDS = 5;

/** Each framework is one part. */
const PARTS: readonly ((folder: string) => Promise<Figures>)[] = [
  async (folder) => {
    const { kills, words } = await countWords(folder, ROUNDS);
    return { streamsKills: kills, words };
  },
  async (folder) => {
    const { kills, lines } = await copyLines(folder, ROUNDS);
    return { connectKills: kills, lines };
  },
];

export const proof: Proof = {
  name: "kafka-tools",
  title:
    "`kill -9` of instances of Kafka Streams, of workers of Kafka Connect, and of the leader of three servers",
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
    const streams = total(parts, "streamsKills");
    const connect = total(parts, "connectKills");
    const counted = `${streams} kills, and all totals of ${total(parts, "words")} words that Kafka Streams counted are exact`;
    const copied = `${connect} kills, and the ${total(parts, "lines")} lines that Kafka Connect copied are those of the file`;
    return [...(streams > 0 ? [counted] : []), ...(connect > 0 ? [copied] : [])].join("; ");
  },
};
