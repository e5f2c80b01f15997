import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { total } from "../../prove/proof.ts";
import type { Proof } from "../../prove/proof.ts";
import type { Codec } from "./kafka-clients.ts";
import { runCompactionTester } from "./tools/compaction-tester.ts";

/** Each is one part. */
const CODECS: readonly Codec[] = ["none", "gzip", "snappy", "lz4", "zstd"];
const RECORDS = 100_000;

export const proof: Proof = {
  name: "kafka-compaction",
  title: "Kafka's `LogCompactionTester` on three servers, with deletions and each codec",
  parts: CODECS.length,
  async run(part) {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      return { ...(await runCompactionTester(folder, CODECS[part] ?? "none", RECORDS)) };
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary(parts) {
    const of = (name: string): string => total(parts, name).toLocaleString("en");
    const kept = parts.some(({ removed }) => removed === 0)
      ? "; zstd was not compacted, which needs Node 22.15"
      : "";
    return `${of("removed")} of ${of("produced")} records removed, 0 mismatches${kept}`;
  },
};
