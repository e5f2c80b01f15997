import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { describe, test } from "node:test";

describe("the command", () => {
  const sim = (...args: string[]): string =>
    execFileSync(
      process.execPath,
      ["--max-semi-space-size=32", "--import", "./scripts/typescript.mjs", "sim/main.ts", ...args],
      { cwd: join(import.meta.dirname, ".."), encoding: "utf8" },
    );

  test("prints the same transcript in another process, as JSON in its last line", () => {
    const args = [
      "--seeds",
      "7",
      "--replicas",
      "3",
      "--minutes",
      "0.2",
      "--sorting",
      "on",
      "--json",
    ];
    const summary = JSON.parse(
      sim(...args)
        .trimEnd()
        .split("\n")
        .at(-1) ?? "",
    ) as {
      readonly violations: number;
      readonly transcript: string;
    };
    const again = JSON.parse(sim(...args)) as typeof summary;
    assert.equal(summary.violations, 0);
    assert.equal(summary.transcript, again.transcript);
  });
});
