/**
 * The first process in the lab's namespaces: `inside.ts BUILT FOLDER PART STEP...`. It writes the
 * figures to FOLDER.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { PARTS } from "../k8s.prove.ts";
import { Lab } from "./lab.ts";

// The kernel ignores signals to the first process of a namespace unless it has handlers.
for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => process.exit(1));

const [built = "", folder = "", part = "", ...steps] = process.argv.slice(2);
const lab = new Lab(built, folder);
await lab.serve(join(built, "kinds"));
const figures = await PARTS[Number(part)]?.(lab, steps);
writeFileSync(join(folder, "figures.json"), JSON.stringify(figures));
// The other programs end with this process.
process.exit(0);
