import assert from "node:assert/strict";
import { cpSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { describe, test } from "node:test";
import { type SubjectResult, writeProof } from "../../bench/runner/proof.ts";
import { RELEASE } from "../../bench/support/release.ts";
import { failed, told } from "../../bench/support/result.ts";
import { paired, withRanges } from "../../bench/support/statistics.ts";

const ROOT = resolve(import.meta.dirname, "../..");
const PAGES = ["docs/performance.md", "bench/README.md"];
const ENVIRONMENT = {
  cpu: "",
  cores: 2,
  memoryGB: 1,
  disk: "",
  node: "",
  fsync: "",
  mode: "",
  date: "",
};

/** The headings and table rows of both pages, without padding. */
function linesIn(root: string): string[] {
  return PAGES.flatMap((page) => readFileSync(join(root, page), "utf8").split("\n"))
    .filter((line) => /^(#|\| [^-])/.test(line))
    .map((line) => line.replaceAll(/ +/g, " "));
}

function kibResult(mode: string, limits: readonly number[]): SubjectResult {
  const row = `3 replicas, Java client, produce, 1 KiB with retention, against Kafka ${mode}`;
  const measured = withRanges(limits.map((limit, at) => paired(at + 1, limit)));
  return { ...told({ row, unit: "MB/s" }, 0), ...measured, subject: "Kafka clients" };
}

describe("the pages with benchmark figures", () => {
  test("a partial run replaces its own figures in place, keeps all others, and omits the last release and failed rows", async (t) => {
    const copy = mkdtempSync(join(tmpdir(), "proglog-bench-pages-"));
    t.after(() => rmSync(copy, { recursive: true }));
    for (const page of PAGES) cpSync(join(ROOT, page), join(copy, page));
    const rows: SubjectResult[] = [
      kibResult("with fsync", [9, 4, 5]),
      kibResult("without fsync", [20, 70, 10]),
      {
        ...told({ row: "schedule, 64 loops, against pg-boss", unit: "records/s" }, 6, 3),
        subject: "Job queues",
      },
      { ...told({ row: `handle, against ${RELEASE}`, unit: "us" }, 1, 1), subject: "Job queues" },
      { ...failed("kib-produce", "a timeout"), subject: "Kafka clients" },
    ];
    await writeProof(copy, { environment: ENVIRONMENT, rows, isWhole: false });
    const before = linesIn(ROOT);
    assert.deepEqual(
      linesIn(copy).filter((line, at) => line !== before[at]),
      [
        "| produce 1 KiB, three servers | 2 MB/s (1–3) | 5 MB/s (4–9) | 20 MB/s (10–70) |",
        "| schedule, 64 loops, against pg-boss | 6 records/s | 3 | 2x |",
      ],
    );
  });
});
