import { type Proof, total } from "../../prove/proof.ts";
import { MUTATIONS, runMutant } from "./applications/mutations.ts";
import { type Application, APPLICATIONS } from "./applications/run.ts";

export const proof: Proof = {
  name: "broken-applications",
  title: "With failOnError, a test that expects no output fails if its application is broken",
  parts: APPLICATIONS.length,
  async run(part) {
    const counts = { failed: 0, passed: 0 };
    for (const mutation of Object.keys(MUTATIONS)) {
      const hasFailed = await runMutant(APPLICATIONS[part] as Application, mutation);
      counts[hasFailed ? "failed" : "passed"] += 1;
    }
    return counts;
  },
  summary: (parts) =>
    `${total(parts, "failed")} tests of ${parts.length} applications failed and named the cause; ${total(parts, "passed")} passed, whose application was healthy or read another existing topic`,
};
