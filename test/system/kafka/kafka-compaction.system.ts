import { test } from "node:test";
import { makeFolder } from "../../support/program.ts";
import { runCompactionTester } from "./tools/compaction-tester.ts";
import { needs, TOOLS } from "./tools/install.ts";

test("Kafka's LogCompactionTester finds the last value of each key", needs(TOOLS), async (t) => {
  const { produced, removed } = await runCompactionTester(makeFolder(t), "snappy", 20_000);
  t.diagnostic(`${removed} of ${produced} records were removed`);
});
