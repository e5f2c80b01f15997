/**
 * Runs chosen steps of the lab on a new release, and stores no result of the proof.
 *
 *     npx tsx test/deploy/k8s/main.ts roll kafka         these steps, in the order of steps.ts
 *     npx tsx test/deploy/k8s/main.ts --same-image roll  with the image of the last run
 */
import { parseArgs } from "node:util";
import { runPart, USE } from "../k8s.prove.ts";
import { STEP_NAMES } from "./steps.ts";

const { values, positionals: steps } = parseArgs({
  allowPositionals: true,
  options: { "same-image": { type: "boolean", default: false } },
});
if (steps.length === 0 || steps.some((step) => !STEP_NAMES.includes(step))) {
  throw new Error(`name one or more of these steps: ${STEP_NAMES.join(", ")}`);
}
const figures = await runPart(USE, { steps, keepsImages: values["same-image"] });
process.stdout.write(`${JSON.stringify(figures)}\n`);
