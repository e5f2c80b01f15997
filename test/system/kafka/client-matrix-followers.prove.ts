/** Also covers the libraries of `WORKAROUNDS.spreadReads`. It needs root, for network namespaces. */
import assert from "node:assert/strict";
import { inFolder } from "../../prove/folder.ts";
import type { Proof } from "../../prove/proof.ts";
import { installReaders } from "./matrix/follower-clients.ts";
import { FOLLOWER_FAULTS } from "./matrix/follower-faults.ts";
import { readThroughFault } from "./matrix/follower-reads.ts";

export const proof: Proof = {
  name: "client-matrix-followers",
  title:
    "The oldest and newest supported clients read from followers, by rack or spread, and survive each fault",
  parts: FOLLOWER_FAULTS.length,
  async run(part) {
    const fault = FOLLOWER_FAULTS[part] ?? assert.fail(`no part ${part}`);
    const plans = await installReaders();
    return await inFolder((folder) => readThroughFault(fault, plans, folder));
  },
  summary(parts) {
    const stalls = Object.keys(parts[0] ?? {}).map(
      (name) => `${name} ${Math.max(...parts.map((figures) => figures[name] ?? 0))}`,
    );
    return `the longest stalls in seconds: ${stalls.join(", ")}`;
  },
};
