/** The child of a `StormProcess`. Its optional argument is the name of a bug to plant. */
import { on } from "node:events";
import { bugNamed, plant } from "../bugs/index.ts";
import { run, type RunOptions } from "../run.ts";
import type { Verdict } from "./storm-process.ts";

// Ctrl-C reaches this process too. If it exited first, the sweep would report a crash.
process.on("SIGINT", () => undefined);

const bug = bugNamed(process.argv[2] ?? "");
const runStorm = bug === undefined ? run : (await plant(bug)).run;
for await (const [storm] of on(process, "message")) {
  const [first] = (await runStorm(storm as RunOptions)).violations;
  const verdict: Verdict =
    first === undefined ? {} : { failure: `${first.rule}: ${first.message}` };
  process.send?.(verdict);
}
