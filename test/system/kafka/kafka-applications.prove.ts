import { availableParallelism } from "node:os";
import { Worker } from "node:worker_threads";
import type { Proof } from "../../prove/proof.ts";
import { type Application, APPLICATIONS, nameOf, runSuite } from "./applications/run.ts";

const SUITE = { tests: 100, movesTime: false };

export const proof: Proof = {
  name: "kafka-applications",
  title:
    "Kafka applications start once and run 100 tests without sleeps, also beside a busy loop on each core",
  parts: APPLICATIONS.length,
  async run(part) {
    const application = APPLICATIONS[part] as Application;
    const quietMs = await runSuite(application, SUITE);
    const loops = Array.from(
      { length: availableParallelism() },
      () => new Worker("for (;;);", { eval: true }),
    );
    try {
      return { part, quietMs, busyMs: await runSuite(application, SUITE) };
    } finally {
      await Promise.all(loops.map((loop) => loop.terminate()));
    }
  },
  summary(parts) {
    const times = parts.map(({ part = 0, quietMs = 0, busyMs = 0 }) => {
      return `${nameOf(APPLICATIONS[part] as Application)} ${Math.round(quietMs)} ms, busy ${Math.round(busyMs)} ms`;
    });
    return `all tests passed, and all failed with a broken handler; one test took: ${times.join("; ")}`;
  },
};
