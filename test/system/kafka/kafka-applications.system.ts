import { test } from "node:test";
import { runMutant } from "./applications/mutations.ts";
import { APPLICATIONS, nameOf, runSuite } from "./applications/run.ts";
import { needs } from "./tools/install.ts";

for (const application of APPLICATIONS) {
  const options = application.toolchain === undefined ? {} : needs(application.toolchain);
  test(`${nameOf(application)} is tested without sleeps, while Date jumps`, options, async () => {
    await runSuite(application, { tests: 4, movesTime: true });
  });
  test(`${nameOf(application)} fails its test if it is broken`, options, async () => {
    await runMutant(application, "crashes on its second record");
  });
}
