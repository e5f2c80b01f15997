import type { Proof } from "../../prove/proof.ts";
import { REMEDIES, tryRemedy } from "./remedies.ts";
import type { Remedy } from "./remedies.ts";

export const proof: Proof = {
  name: "full-disks",
  title:
    "each remedy for a full disk brings appends back within a minute (as root: it mounts file systems)",
  parts: REMEDIES.length,
  run: async (part) => ({ part, seconds: await tryRemedy(REMEDIES[part] as Remedy) }),
  summary: (parts) =>
    parts
      .map(({ part = 0, seconds = 0 }) => `${REMEDIES[part]?.title}: ${seconds.toFixed()} s`)
      .join("; "),
};
