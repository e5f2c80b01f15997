import { total } from "../../prove/proof.ts";
import type { Proof } from "../../prove/proof.ts";
import { cutPower } from "./power-cuts.ts";

/** The log grows with each cut, and a moment inside a merge then takes ever longer to hit. */
const CUTS = 10;

export const proof: Proof = {
  name: "merge-cuts",
  title:
    "power cuts under a real ext4, each during a merge of segments (as root: it mounts images)",
  parts: 50,
  async run(part) {
    return { cuts: CUTS, acknowledged: await cutPower(200 + part, CUTS, true) };
  },
  summary: (parts) =>
    `${total(parts, "cuts")} cuts during merges, ${total(parts, "acknowledged")} records acknowledged, 0 lost`,
};
