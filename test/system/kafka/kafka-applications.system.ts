import { test } from "node:test";
import { APPLICATIONS, nameOf, runSuite } from "./applications/run.ts";
import { needs } from "./tools/install.ts";

for (const application of APPLICATIONS) {
  const options = application.toolchain === undefined ? {} : needs(application.toolchain);
  test(`${nameOf(application)} is tested without sleeps, while Date jumps`, options, async () => {
    await runSuite(application, { tests: 4, movesTime: true });
  });
}
